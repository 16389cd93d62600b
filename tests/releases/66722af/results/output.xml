<?xml version="1.0" encoding="UTF-8"?>
<robot generator="Robot 7.5.1 (Python 3.11.7 on linux)" generated="2026-12-25T19:23:38.191174" rpa="false" schemaversion="5">
<suite id="s1" name="Stored" source="/STORED/checkout/robot/stored.robot">
<kw name="Bring The Lab Up With A Running Cluster" owner="cluster" type="SETUP">
<kw name="Bring The Lab Up" owner="SageLibrary">
<doc>Bring up a head, so many workers and the spare ``new-worker``, unless they are up already.</doc>
<status status="PASS" start="2026-12-25T19:23:39.339497" elapsed="2.404443"/>
</kw>
<kw name="Configure" owner="SageLibrary">
<arg>recovery.stable_after</arg>
<arg>2</arg>
<doc>Change one value of the lab's configuration file by its dotted key; the value is read as YAML.</doc>
<status status="PASS" start="2026-12-25T19:23:41.744307" elapsed="0.035587"/>
</kw>
<kw name="Keep The Configuration" owner="SageLibrary">
<doc>From now on `Restore The Configuration` goes back to the configuration as it is now.</doc>
<status status="PASS" start="2026-12-25T19:23:41.780395" elapsed="0.001008"/>
</kw>
<kw name="The Cluster Is Running" owner="cluster">
<kw name="Start The Cluster" owner="SageLibrary">
<doc>Start what does not run. The result is judged by `The Operation Should Succeed` and its neighbours.</doc>
<status status="PASS" start="2026-12-25T19:23:41.781958" elapsed="35.055235"/>
</kw>
<kw name="The Operation Should Succeed" owner="SageLibrary">
<doc>The last operation succeeded on every node, and took no longer than ``within``.</doc>
<status status="PASS" start="2026-12-25T19:24:16.837523" elapsed="0.000876"/>
</kw>
<doc>Whatever ran before: every node runs now. What runs already is left alone.</doc>
<status status="PASS" start="2026-12-25T19:23:41.781693" elapsed="35.056811"/>
</kw>
<kw name="Everything Should Run" owner="SageLibrary">
<doc>The supervisor calls every node running, and so do the node and Ray.</doc>
<status status="PASS" start="2026-12-25T19:24:16.838636" elapsed="1.031426"/>
</kw>
<doc>For suites about failures: every node runs, and the supervisor watches over them.
A node that ran for two seconds is well again: what became of it in one test does not count in the next.</doc>
<status status="PASS" start="2026-12-25T19:23:39.338791" elapsed="38.535589"/>
</kw>
<test id="s1-t1" name="A Killed Raylet" line="7">
<kw name="Fault Should Be Repaired" owner="SageLibrary">
<arg>raylet killed</arg>
<arg>worker-1</arg>
<doc>The supervisor notices the fault, repairs the target, and everything runs again.</doc>
<status status="PASS" start="2026-12-25T19:24:19.429547" elapsed="8.247800"/>
</kw>
<status status="PASS" start="2026-12-25T19:24:17.874618" elapsed="9.802998"/>
</test>
<kw name="Leave The Lab" owner="SageLibrary" type="TEARDOWN">
<doc>Stop the cluster and, when no outer suite uses it, take the lab down.</doc>
<status status="PASS" start="2026-12-25T19:24:28.513058" elapsed="1.914603"/>
</kw>
<status status="PASS" start="2026-12-25T19:23:38.192319" elapsed="52.235497"/>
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
<msg time="2026-12-25T19:24:30.427164" level="WARN">KEEP_LAB is set: lab stored stays up; take it down with 'sage-lab down'</msg>
</errors>
</robot>
