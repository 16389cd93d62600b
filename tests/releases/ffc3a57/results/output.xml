<?xml version="1.0" encoding="UTF-8"?>
<robot generator="Robot 7.5.1 (Python 3.11.2 on linux)" generated="2027-01-05T13:44:34.858809" rpa="false" schemaversion="5">
<suite id="s1" name="Stored" source="/STORED/checkout/robot/stored.robot">
<kw name="Bring The Lab Up With A Running Cluster" owner="cluster" type="SETUP">
<kw name="Bring The Lab Up" owner="SageLibrary">
<arg>lean=${lean}</arg>
<arg>shared=${shared}</arg>
<doc>Creates a lab with a head, the given number of workers and a spare node, ``new-worker``. Does not start Ray.</doc>
<status status="PASS" start="2027-01-05T13:44:37.118036" elapsed="2.248501"/>
</kw>
<if>
<branch type="IF" condition="$shared and $settings">
<kw name="Ensure The Cluster Is Stopped" owner="SageLibrary">
<tag>operation</tag>
<doc>Stops the cluster, as a precondition. Fails if any node cannot be stopped.</doc>
<status status="NOT RUN" start="2027-01-05T13:44:39.367456" elapsed="0.194289"/>
</kw>
<status status="NOT RUN" start="2027-01-05T13:44:39.367105" elapsed="0.194934"/>
</branch>
<status status="PASS" start="2027-01-05T13:44:39.367049" elapsed="0.195047"/>
</if>
<kw name="Configure" owner="SageLibrary">
<arg>recovery.enabled</arg>
<arg>${SUPERVISED}</arg>
<doc>Sets a key in the cluster's configuration file. ``value`` is read as YAML.</doc>
<status status="PASS" start="2027-01-05T13:44:39.562291" elapsed="0.033974"/>
</kw>
<kw name="Configure" owner="SageLibrary">
<arg>recovery.stable_after</arg>
<arg>2</arg>
<doc>Sets a key in the cluster's configuration file. ``value`` is read as YAML.</doc>
<status status="PASS" start="2027-01-05T13:44:39.596675" elapsed="0.027540"/>
</kw>
<for flavor="IN">
<iter>
<kw name="Configure" owner="SageLibrary">
<arg>${key}</arg>
<arg>${value}</arg>
<doc>Sets a key in the cluster's configuration file. ``value`` is read as YAML.</doc>
<status status="NOT RUN" start="2027-01-05T13:44:39.624852" elapsed="0.000105"/>
</kw>
<var name="${key}"/>
<var name="${value}"/>
<status status="NOT RUN" start="2027-01-05T13:44:39.624709" elapsed="0.000382"/>
</iter>
<var>${key}</var>
<var>${value}</var>
<value>&amp;{settings}</value>
<status status="NOT RUN" start="2027-01-05T13:44:39.624512" elapsed="0.000627"/>
</for>
<kw name="Save The Configuration" owner="SageLibrary">
<doc>Saves the current configuration, so that `Restore The Configuration` can restore it later.</doc>
<status status="PASS" start="2027-01-05T13:44:39.625268" elapsed="0.000328"/>
</kw>
<if>
<branch type="IF" condition="$requirements">
<kw name="Install Requirements" owner="SageLibrary">
<arg>${requirements}</arg>
<doc>Installs Python packages, named directly or in requirements files, on every node until the suite ends.</doc>
<status status="NOT RUN" start="2027-01-05T13:44:39.625987" elapsed="0.000075"/>
</kw>
<status status="NOT RUN" start="2027-01-05T13:44:39.625782" elapsed="0.000394"/>
</branch>
<status status="PASS" start="2027-01-05T13:44:39.625750" elapsed="0.000477"/>
</if>
<kw name="The Cluster Is Running" owner="cluster">
<kw name="Ensure The Cluster Is Running" owner="SageLibrary">
<tag>operation</tag>
<doc>Starts every node that is not running, as a precondition. Fails if the start fails on any node.</doc>
<status status="PASS" start="2027-01-05T13:44:39.626602" elapsed="17.243778"/>
</kw>
<doc>Starts every node that is not running, as a precondition. Fails if a start fails.</doc>
<status status="PASS" start="2027-01-05T13:44:39.626389" elapsed="17.510755"/>
</kw>
<kw name="Supervisor Should See All Nodes Running" owner="SageLibrary">
<tag>check</tag>
<doc>Waits until the supervisor sees all nodes running. Fails after ``within``.</doc>
<status status="PASS" start="2027-01-05T13:44:57.137344" elapsed="0.556689"/>
</kw>
<doc>Runs `Bring The Lab Up` and starts the cluster with its supervisor.</doc>
<status status="PASS" start="2027-01-05T13:44:37.117575" elapsed="20.576940"/>
</kw>
<test id="s1-t1" name="A Killed Raylet" line="6">
<kw name="Fault Should Be Repaired" owner="SageLibrary">
<arg>raylet killed</arg>
<arg>worker-1</arg>
<tag>breaks</tag>
<doc>Injects a fault, heals it after ``lasting``, and expects the supervisor to repair the cluster.</doc>
<status status="PASS" start="2027-01-05T13:44:58.462752" elapsed="9.649155"/>
</kw>
<meta name="Lab">stored (container, no virtualisation, Linux 6, Ray 2.61.0): head, worker-1, worker-2, new-worker</meta>
<status status="PASS" start="2027-01-05T13:44:57.694628" elapsed="10.417795"/>
</test>
<status status="PASS" start="2027-01-05T13:44:34.859610" elapsed="34.338730"/>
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
