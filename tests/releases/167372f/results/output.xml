<?xml version="1.0" encoding="UTF-8"?>
<robot generator="Robot 7.5.1 (Python 3.11.2 on linux)" generated="2027-01-02T16:04:32.756408" rpa="false" schemaversion="5">
<suite id="s1" name="Stored" source="/STORED/checkout/robot/stored.robot">
<kw name="Bring The Lab Up With A Running Cluster" owner="cluster" type="SETUP">
<kw name="Bring The Lab Up" owner="SageLibrary">
<arg>lean=${lean}</arg>
<arg>shared=${shared}</arg>
<doc>Creates a lab with a head, the given number of workers and a spare node, ``new-worker``. Does not start Ray.</doc>
<status status="PASS" start="2027-01-02T16:04:35.739486" elapsed="2.832172"/>
</kw>
<if>
<branch type="IF" condition="$shared and $settings">
<kw name="Ensure The Cluster Is Stopped" owner="SageLibrary">
<tag>operation</tag>
<doc>Stops the cluster, as a precondition. Fails if any node cannot be stopped.</doc>
<status status="NOT RUN" start="2027-01-02T16:04:38.573870" elapsed="0.203385"/>
</kw>
<status status="NOT RUN" start="2027-01-02T16:04:38.573057" elapsed="0.204742"/>
</branch>
<status status="PASS" start="2027-01-02T16:04:38.572924" elapsed="0.205023"/>
</if>
<kw name="Configure" owner="SageLibrary">
<arg>recovery.enabled</arg>
<arg>${SUPERVISED}</arg>
<doc>Sets a key in the cluster's configuration file. ``value`` is read as YAML.</doc>
<status status="PASS" start="2027-01-02T16:04:38.778360" elapsed="0.040001"/>
</kw>
<kw name="Configure" owner="SageLibrary">
<arg>recovery.stable_after</arg>
<arg>2</arg>
<doc>Sets a key in the cluster's configuration file. ``value`` is read as YAML.</doc>
<status status="PASS" start="2027-01-02T16:04:38.819724" elapsed="0.031569"/>
</kw>
<for flavor="IN">
<iter>
<kw name="Configure" owner="SageLibrary">
<arg>${key}</arg>
<arg>${value}</arg>
<doc>Sets a key in the cluster's configuration file. ``value`` is read as YAML.</doc>
<status status="NOT RUN" start="2027-01-02T16:04:38.852732" elapsed="0.000205"/>
</kw>
<var name="${key}"/>
<var name="${value}"/>
<status status="NOT RUN" start="2027-01-02T16:04:38.852412" elapsed="0.000829"/>
</iter>
<var>${key}</var>
<var>${value}</var>
<value>&amp;{settings}</value>
<status status="NOT RUN" start="2027-01-02T16:04:38.851977" elapsed="0.001367"/>
</for>
<kw name="Save The Configuration" owner="SageLibrary">
<doc>Saves the current configuration, so that `Restore The Configuration` can restore it later.</doc>
<status status="PASS" start="2027-01-02T16:04:38.853600" elapsed="0.000649"/>
</kw>
<kw name="The Cluster Is Running" owner="cluster">
<kw name="Ensure The Cluster Is Running" owner="SageLibrary">
<tag>operation</tag>
<doc>Starts every node that is not running, as a precondition. Fails if the start fails on any node.</doc>
<status status="PASS" start="2027-01-02T16:04:38.855412" elapsed="19.554005"/>
</kw>
<doc>Starts every node that is not running, as a precondition. Fails if a start fails.</doc>
<status status="PASS" start="2027-01-02T16:04:38.854910" elapsed="19.879436"/>
</kw>
<kw name="Supervisor Should See All Nodes Running" owner="SageLibrary">
<tag>check</tag>
<doc>Waits until the supervisor sees all nodes running. Fails after ``within``.</doc>
<status status="PASS" start="2027-01-02T16:04:58.734936" elapsed="0.673091"/>
</kw>
<doc>Runs `Bring The Lab Up` and starts the cluster with its supervisor.</doc>
<status status="PASS" start="2027-01-02T16:04:35.737006" elapsed="23.671630"/>
</kw>
<test id="s1-t1" name="A Killed Raylet" line="7">
<kw name="Fault Should Be Repaired" owner="SageLibrary">
<arg>raylet killed</arg>
<arg>worker-1</arg>
<tag>breaks</tag>
<doc>Injects a fault, heals it after ``lasting``, and expects the supervisor to repair the cluster.</doc>
<status status="PASS" start="2027-01-02T16:05:00.132561" elapsed="8.647526"/>
</kw>
<status status="PASS" start="2027-01-02T16:04:59.408889" elapsed="9.372360"/>
</test>
<kw name="Leave The Lab" owner="SageLibrary" type="TEARDOWN">
<doc>*DEPRECATED* Use `Tear Down The Lab`. (/STORED/checkout/robot/stored.robot:4)</doc>
<status status="PASS" start="2027-01-02T16:05:10.356008" elapsed="2.532542"/>
</kw>
<status status="PASS" start="2027-01-02T16:04:32.757775" elapsed="40.131003"/>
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
<msg time="2027-01-02T16:05:10.356335" level="WARN">Keyword 'SageLibrary.Leave The Lab' is deprecated. Use `Tear Down The Lab`. (/STORED/checkout/robot/stored.robot:4)</msg>
<msg time="2027-01-02T16:05:12.888125" level="WARN">KEEP_LAB is set: lab stored stays up; take it down with: SAGE_LAB_HOME=/STORED/labs sage-lab down --name stored</msg>
</errors>
</robot>
