<?xml version="1.0" encoding="UTF-8"?>
<robot generator="Robot 7.5.1 (Python 3.11.7 on linux)" generated="2026-12-26T21:27:30.337829" rpa="false" schemaversion="5">
<suite id="s1" name="Stored" source="/STORED/checkout/robot/stored.robot">
<kw name="Bring The Lab Up With A Running Cluster" owner="cluster" type="SETUP">
<kw name="Bring The Lab Up" owner="SageLibrary">
<doc>Creates a lab with a head, ``workers`` workers and the spare ``new-worker``. Does not start Ray.</doc>
<status status="PASS" start="2026-12-26T21:27:32.409742" elapsed="2.244170"/>
</kw>
<kw name="Configure" owner="SageLibrary">
<arg>recovery.enabled</arg>
<arg>${SUPERVISED}</arg>
<doc>Sets a key in the cluster's configuration file. ``value`` is read as YAML.</doc>
<status status="PASS" start="2026-12-26T21:27:34.654889" elapsed="0.030907"/>
</kw>
<kw name="Configure" owner="SageLibrary">
<arg>recovery.stable_after</arg>
<arg>2</arg>
<doc>Sets a key in the cluster's configuration file. ``value`` is read as YAML.</doc>
<status status="PASS" start="2026-12-26T21:27:34.686559" elapsed="0.028024"/>
</kw>
<for flavor="IN">
<iter>
<kw name="Configure" owner="SageLibrary">
<arg>${key}</arg>
<arg>${value}</arg>
<doc>Sets a key in the cluster's configuration file. ``value`` is read as YAML.</doc>
<status status="NOT RUN" start="2026-12-26T21:27:34.715837" elapsed="0.000168"/>
</kw>
<var name="${key}"/>
<var name="${value}"/>
<status status="NOT RUN" start="2026-12-26T21:27:34.715565" elapsed="0.000644"/>
</iter>
<var>${key}</var>
<var>${value}</var>
<value>&amp;{settings}</value>
<status status="NOT RUN" start="2026-12-26T21:27:34.715147" elapsed="0.001175"/>
</for>
<kw name="Keep The Configuration" owner="SageLibrary">
<doc>Saves the current configuration as the one that `Restore The Configuration` returns to.</doc>
<status status="PASS" start="2026-12-26T21:27:34.716549" elapsed="0.003417"/>
</kw>
<kw name="The Cluster Is Running" owner="cluster">
<kw name="Let The Cluster Run" owner="SageLibrary">
<tag>operation</tag>
<doc>Starts every node that is not running, as a precondition. Fails if the start fails on any node.</doc>
<status status="PASS" start="2026-12-26T21:27:34.720872" elapsed="46.379203"/>
</kw>
<doc>Starts every node that is not running, as a precondition. Fails if a start fails.</doc>
<status status="PASS" start="2026-12-26T21:27:34.720480" elapsed="47.171978"/>
</kw>
<kw name="Everything Should Run" owner="SageLibrary">
<doc>Waits until the supervisor sees all nodes running. Fails after ``within``, or if the status disagrees.</doc>
<status status="PASS" start="2026-12-26T21:28:21.892870" elapsed="1.056659"/>
</kw>
<doc>Runs `Bring The Lab Up` and starts the cluster with its supervisor.</doc>
<status status="PASS" start="2026-12-26T21:27:32.408511" elapsed="50.541584"/>
</kw>
<test id="s1-t1" name="A Killed Raylet" line="7">
<kw name="Fault Should Be Repaired" owner="SageLibrary">
<arg>raylet killed</arg>
<arg>worker-1</arg>
<tag>breaks</tag>
<doc>Injects a fault, heals it after ``lasting``, and expects the supervisor to repair the cluster.</doc>
<status status="PASS" start="2026-12-26T21:28:26.092411" elapsed="25.344874"/>
</kw>
<status status="PASS" start="2026-12-26T21:28:22.950385" elapsed="28.487601"/>
</test>
<kw name="Leave The Lab" owner="SageLibrary" type="TEARDOWN">
<doc>Stops the cluster and takes the lab down, unless an outer suite uses it or this run did not build it.</doc>
<status status="PASS" start="2026-12-26T21:28:58.211928" elapsed="4.697293"/>
</kw>
<status status="PASS" start="2026-12-26T21:27:30.339683" elapsed="92.569765"/>
</suite>
<statistics>
<total>
<stat pass="1" fail="0" skip="0">All Tests</stat>
</total>
<tag>
</tag>
<suite>
<stat name="Stored" id="s1" pass="1" fail="0" skip="0">Stored</stat>
</suite>
</statistics>
<errors>
<msg time="2026-12-26T21:29:02.908870" level="WARN">KEEP_LAB is set: lab stored stays up; take it down with: SAGE_LAB_HOME=/STORED/labs sage-lab down --name stored</msg>
</errors>
</robot>
