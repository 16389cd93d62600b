<?xml version="1.0" encoding="UTF-8"?>
<robot generator="Robot 7.5.1 (Python 3.11.2 on linux)" generated="2027-01-01T04:53:01.862477" rpa="false" schemaversion="5">
<suite id="s1" name="Stored" source="/STORED/checkout/robot/stored.robot">
<kw name="Bring The Lab Up With A Running Cluster" owner="cluster" type="SETUP">
<kw name="Bring The Lab Up" owner="SageLibrary">
<doc>Creates a lab with a head, the given number of workers and a spare node, ``new-worker``. Does not start Ray.</doc>
<status status="PASS" start="2027-01-01T04:53:05.181018" elapsed="2.579482"/>
</kw>
<kw name="Configure" owner="SageLibrary">
<arg>recovery.enabled</arg>
<arg>${SUPERVISED}</arg>
<doc>Sets a key in the cluster's configuration file. ``value`` is read as YAML.</doc>
<status status="PASS" start="2027-01-01T04:53:07.761208" elapsed="0.023162"/>
</kw>
<kw name="Configure" owner="SageLibrary">
<arg>recovery.stable_after</arg>
<arg>2</arg>
<doc>Sets a key in the cluster's configuration file. ``value`` is read as YAML.</doc>
<status status="PASS" start="2027-01-01T04:53:07.784937" elapsed="0.022688"/>
</kw>
<for flavor="IN">
<iter>
<kw name="Configure" owner="SageLibrary">
<arg>${key}</arg>
<arg>${value}</arg>
<doc>Sets a key in the cluster's configuration file. ``value`` is read as YAML.</doc>
<status status="NOT RUN" start="2027-01-01T04:53:07.808531" elapsed="0.000114"/>
</kw>
<var name="${key}"/>
<var name="${value}"/>
<status status="NOT RUN" start="2027-01-01T04:53:07.808322" elapsed="0.000477"/>
</iter>
<var>${key}</var>
<var>${value}</var>
<value>&amp;{settings}</value>
<status status="NOT RUN" start="2027-01-01T04:53:07.808056" elapsed="0.000817"/>
</for>
<kw name="Save The Configuration" owner="SageLibrary">
<doc>Saves the current configuration, so that `Restore The Configuration` can restore it later.</doc>
<status status="PASS" start="2027-01-01T04:53:07.809042" elapsed="0.002536"/>
</kw>
<kw name="The Cluster Is Running" owner="cluster">
<kw name="Ensure The Cluster Is Running" owner="SageLibrary">
<tag>operation</tag>
<doc>Starts every node that is not running, as a precondition. Fails if the start fails on any node.</doc>
<status status="PASS" start="2027-01-01T04:53:07.812498" elapsed="15.563203"/>
</kw>
<doc>Starts every node that is not running, as a precondition. Fails if a start fails.</doc>
<status status="PASS" start="2027-01-01T04:53:07.812132" elapsed="15.763856"/>
</kw>
<kw name="Supervisor Should See All Nodes Running" owner="SageLibrary">
<doc>Waits until the supervisor sees all nodes running. Fails after ``within``.</doc>
<status status="PASS" start="2027-01-01T04:53:23.576297" elapsed="0.415994"/>
</kw>
<doc>Runs `Bring The Lab Up` and starts the cluster with its supervisor.</doc>
<status status="PASS" start="2027-01-01T04:53:05.178158" elapsed="18.814478"/>
</kw>
<test id="s1-t1" name="A Killed Raylet" line="7">
<kw name="Fault Should Be Repaired" owner="SageLibrary">
<arg>raylet killed</arg>
<arg>worker-1</arg>
<tag>breaks</tag>
<doc>Injects a fault, heals it after ``lasting``, and expects the supervisor to repair the cluster.</doc>
<status status="PASS" start="2027-01-01T04:53:24.547427" elapsed="5.913521"/>
</kw>
<status status="PASS" start="2027-01-01T04:53:23.992782" elapsed="6.468859"/>
</test>
<kw name="Leave The Lab" owner="SageLibrary" type="TEARDOWN">
<doc>*DEPRECATED* Use `Tear Down The Lab`.</doc>
<status status="PASS" start="2027-01-01T04:53:31.350312" elapsed="1.563767"/>
</kw>
<status status="PASS" start="2027-01-01T04:53:01.864616" elapsed="31.049608"/>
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
<msg time="2027-01-01T04:53:31.350542" level="WARN">Keyword 'SageLibrary.Leave The Lab' is deprecated. Use `Tear Down The Lab`.</msg>
<msg time="2027-01-01T04:53:32.913829" level="WARN">KEEP_LAB is set: lab stored stays up; take it down with: SAGE_LAB_HOME=/STORED/labs sage-lab down --name stored</msg>
</errors>
</robot>
