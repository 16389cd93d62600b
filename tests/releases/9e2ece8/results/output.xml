<?xml version="1.0" encoding="UTF-8"?>
<robot generator="Robot 7.5.1 (Python 3.11.2 on linux)" generated="2027-01-10T11:08:39.239794" rpa="false" schemaversion="5">
<suite id="s1" name="Stored" source="/STORED/checkout/robot/stored.robot">
<kw name="Bring The Lab Up With A Running Cluster" owner="cluster" type="SETUP">
<kw name="Bring The Lab Up" owner="SageLibrary">
<arg>lean=${lean}</arg>
<arg>shared=${shared}</arg>
<doc>Creates a lab with a head, the given number of workers and a spare node, ``new-worker``. Does not start Ray.</doc>
<status status="PASS" start="2027-01-10T11:08:41.602990" elapsed="1.575853"/>
</kw>
<if>
<branch type="IF" condition="$shared and $settings">
<kw name="The Cluster Is Stopped" owner="SageLibrary">
<tag>operation</tag>
<doc>Stops the cluster, as a precondition. Fails if any node cannot be stopped.</doc>
<status status="NOT RUN" start="2027-01-10T11:08:43.180038" elapsed="0.099931"/>
</kw>
<status status="NOT RUN" start="2027-01-10T11:08:43.179615" elapsed="0.100854"/>
</branch>
<status status="PASS" start="2027-01-10T11:08:43.179541" elapsed="0.101012"/>
</if>
<kw name="Configure" owner="SageLibrary">
<arg>recovery.enabled</arg>
<arg>${SUPERVISED}</arg>
<doc>Sets a key in the cluster's configuration file. ``value`` is read as YAML.</doc>
<status status="PASS" start="2027-01-10T11:08:43.280793" elapsed="0.024203"/>
</kw>
<kw name="Configure" owner="SageLibrary">
<arg>recovery.stable_after</arg>
<arg>2</arg>
<doc>Sets a key in the cluster's configuration file. ``value`` is read as YAML.</doc>
<status status="PASS" start="2027-01-10T11:08:43.305581" elapsed="0.027423"/>
</kw>
<for flavor="IN">
<iter>
<kw name="Configure" owner="SageLibrary">
<arg>${key}</arg>
<arg>${value}</arg>
<doc>Sets a key in the cluster's configuration file. ``value`` is read as YAML.</doc>
<status status="NOT RUN" start="2027-01-10T11:08:43.333869" elapsed="0.007108"/>
</kw>
<var name="${key}"/>
<var name="${value}"/>
<status status="NOT RUN" start="2027-01-10T11:08:43.333683" elapsed="0.007580"/>
</iter>
<var>${key}</var>
<var>${value}</var>
<value>&amp;{settings}</value>
<status status="NOT RUN" start="2027-01-10T11:08:43.333403" elapsed="0.007943"/>
</for>
<kw name="Save The Configuration" owner="SageLibrary">
<doc>Saves the current configuration, so that `Restore The Configuration` can restore it later.</doc>
<status status="PASS" start="2027-01-10T11:08:43.341554" elapsed="0.000420"/>
</kw>
<if>
<branch type="IF" condition="$requirements">
<kw name="Install Requirements" owner="SageLibrary">
<arg>${requirements}</arg>
<doc>Installs Python packages, named directly or in requirements files, on every node until the suite ends.</doc>
<status status="NOT RUN" start="2027-01-10T11:08:43.342564" elapsed="0.000135"/>
</kw>
<status status="NOT RUN" start="2027-01-10T11:08:43.342272" elapsed="0.000629"/>
</branch>
<status status="PASS" start="2027-01-10T11:08:43.342225" elapsed="0.000731"/>
</if>
<kw name="The Cluster Is Running" owner="SageLibrary">
<tag>operation</tag>
<doc>Starts every node that is not running, as a precondition. Fails if the start fails on any node.</doc>
<status status="PASS" start="2027-01-10T11:08:43.343111" elapsed="6.867821"/>
</kw>
<kw name="Supervisor Should See All Nodes Running" owner="SageLibrary">
<tag>check</tag>
<doc>Waits until the supervisor sees all nodes running. Fails after ``within``.</doc>
<status status="PASS" start="2027-01-10T11:08:50.408225" elapsed="0.385862"/>
</kw>
<doc>Runs `Bring The Lab Up` and starts the cluster with its supervisor.</doc>
<status status="PASS" start="2027-01-10T11:08:41.602299" elapsed="9.192334"/>
</kw>
<test id="s1-t1" name="A Killed Raylet" line="6">
<kw name="Fault Should Be Repaired" owner="SageLibrary">
<arg>raylet killed</arg>
<arg>worker-1</arg>
<tag>breaks</tag>
<doc>Injects a fault, heals it after ``lasting``, and expects the supervisor to repair the cluster.</doc>
<status status="PASS" start="2027-01-10T11:08:51.371095" elapsed="7.360695"/>
</kw>
<meta name="Lab">stored (container, no virtualisation, Linux 6, Ray 2.61.0): head, worker-1, worker-2, new-worker</meta>
<status status="PASS" start="2027-01-10T11:08:50.794823" elapsed="7.937801"/>
</test>
<status status="PASS" start="2027-01-10T11:08:39.241263" elapsed="20.135784"/>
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
</errors>
</robot>
