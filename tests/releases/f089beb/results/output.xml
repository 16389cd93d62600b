<?xml version="1.0" encoding="UTF-8"?>
<robot generator="Robot 7.5.1 (Python 3.11.2 on linux)" generated="2027-01-04T15:15:31.681937" rpa="false" schemaversion="5">
<suite id="s1" name="Stored" source="/STORED/checkout/robot/stored.robot">
<kw name="Bring The Lab Up With A Running Cluster" owner="cluster" type="SETUP">
<kw name="Bring The Lab Up" owner="SageLibrary">
<arg>lean=${lean}</arg>
<arg>shared=${shared}</arg>
<doc>Creates a lab with a head, the given number of workers and a spare node, ``new-worker``. Does not start Ray.</doc>
<status status="PASS" start="2027-01-04T15:15:32.960173" elapsed="1.212668"/>
</kw>
<if>
<branch type="IF" condition="$shared and $settings">
<kw name="Ensure The Cluster Is Stopped" owner="SageLibrary">
<tag>operation</tag>
<doc>Stops the cluster, as a precondition. Fails if any node cannot be stopped.</doc>
<status status="NOT RUN" start="2027-01-04T15:15:34.173673" elapsed="0.083959"/>
</kw>
<status status="NOT RUN" start="2027-01-04T15:15:34.173378" elapsed="0.084542"/>
</branch>
<status status="PASS" start="2027-01-04T15:15:34.173327" elapsed="0.084648"/>
</if>
<kw name="Configure" owner="SageLibrary">
<arg>recovery.enabled</arg>
<arg>${SUPERVISED}</arg>
<doc>Sets a key in the cluster's configuration file. ``value`` is read as YAML.</doc>
<status status="PASS" start="2027-01-04T15:15:34.258184" elapsed="0.012695"/>
</kw>
<kw name="Configure" owner="SageLibrary">
<arg>recovery.stable_after</arg>
<arg>2</arg>
<doc>Sets a key in the cluster's configuration file. ``value`` is read as YAML.</doc>
<status status="PASS" start="2027-01-04T15:15:34.271158" elapsed="0.012028"/>
</kw>
<for flavor="IN">
<iter>
<kw name="Configure" owner="SageLibrary">
<arg>${key}</arg>
<arg>${value}</arg>
<doc>Sets a key in the cluster's configuration file. ``value`` is read as YAML.</doc>
<status status="NOT RUN" start="2027-01-04T15:15:34.283666" elapsed="0.000079"/>
</kw>
<var name="${key}"/>
<var name="${value}"/>
<status status="NOT RUN" start="2027-01-04T15:15:34.283554" elapsed="0.000309"/>
</iter>
<var>${key}</var>
<var>${value}</var>
<value>&amp;{settings}</value>
<status status="NOT RUN" start="2027-01-04T15:15:34.283384" elapsed="0.000524"/>
</for>
<kw name="Save The Configuration" owner="SageLibrary">
<doc>Saves the current configuration, so that `Restore The Configuration` can restore it later.</doc>
<status status="PASS" start="2027-01-04T15:15:34.284054" elapsed="0.000260"/>
</kw>
<if>
<branch type="IF" condition="$requirements">
<kw name="Install Requirements" owner="SageLibrary">
<arg>${requirements}</arg>
<doc>Installs Python packages, named directly or in requirements files, on every node until the suite ends.</doc>
<status status="NOT RUN" start="2027-01-04T15:15:34.284689" elapsed="0.000073"/>
</kw>
<status status="NOT RUN" start="2027-01-04T15:15:34.284487" elapsed="0.000384"/>
</branch>
<status status="PASS" start="2027-01-04T15:15:34.284458" elapsed="0.000444"/>
</if>
<kw name="The Cluster Is Running" owner="cluster">
<kw name="Ensure The Cluster Is Running" owner="SageLibrary">
<tag>operation</tag>
<doc>Starts every node that is not running, as a precondition. Fails if the start fails on any node.</doc>
<status status="PASS" start="2027-01-04T15:15:34.285272" elapsed="7.921950"/>
</kw>
<doc>Starts every node that is not running, as a precondition. Fails if a start fails.</doc>
<status status="PASS" start="2027-01-04T15:15:34.285068" elapsed="8.063136"/>
</kw>
<kw name="Supervisor Should See All Nodes Running" owner="SageLibrary">
<tag>check</tag>
<doc>Waits until the supervisor sees all nodes running. Fails after ``within``.</doc>
<status status="PASS" start="2027-01-04T15:15:42.348422" elapsed="0.434821"/>
</kw>
<doc>Runs `Bring The Lab Up` and starts the cluster with its supervisor.</doc>
<status status="PASS" start="2027-01-04T15:15:32.959642" elapsed="9.823891"/>
</kw>
<test id="s1-t1" name="A Killed Raylet" line="7">
<kw name="Fault Should Be Repaired" owner="SageLibrary">
<arg>raylet killed</arg>
<arg>worker-1</arg>
<tag>breaks</tag>
<doc>Injects a fault, heals it after ``lasting``, and expects the supervisor to repair the cluster.</doc>
<status status="PASS" start="2027-01-04T15:15:43.136871" elapsed="6.188605"/>
</kw>
<meta name="Lab">stored (container, no virtualisation, Linux 6, Ray 2.61.0): head, worker-1, worker-2, new-worker</meta>
<status status="PASS" start="2027-01-04T15:15:42.783652" elapsed="6.542184"/>
</test>
<kw name="Leave The Lab" owner="SageLibrary" type="TEARDOWN">
<doc>*DEPRECATED* Use `Tear Down The Lab`. (/STORED/checkout/robot/stored.robot:4)</doc>
<status status="PASS" start="2027-01-04T15:15:49.863689" elapsed="1.244951"/>
</kw>
<status status="PASS" start="2027-01-04T15:15:31.682753" elapsed="19.426000"/>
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
<msg time="2027-01-04T15:15:49.863861" level="WARN">Keyword 'SageLibrary.Leave The Lab' is deprecated. Use `Tear Down The Lab`. (/STORED/checkout/robot/stored.robot:4)</msg>
<msg time="2027-01-04T15:15:51.108448" level="WARN">KEEP_LAB is set: lab stored stays up; take it down with: SAGE_LAB_HOME=/STORED/labs sage-lab down --name stored</msg>
</errors>
</robot>
