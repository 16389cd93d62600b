<?xml version="1.0" encoding="UTF-8"?>
<robot generator="Robot 7.5.1 (Python 3.11.7 on linux)" generated="2026-12-25T19:20:49.164441" rpa="false" schemaversion="5">
<suite id="s1" name="Stored" source="/STORED/checkout/robot/stored.robot">
<kw name="Bring The Lab Up With A Running Cluster" owner="cluster" type="SETUP">
<kw name="Bring The Lab Up" owner="SageLibrary">
<doc>Bring up a head, so many workers and the spare ``new-worker``, unless they are up already.</doc>
<status status="PASS" start="2026-12-25T19:20:50.470640" elapsed="3.551607"/>
</kw>
<kw name="Configure" owner="SageLibrary">
<arg>recovery.enabled</arg>
<arg>${SUPERVISED}</arg>
<doc>Change one value of the lab's configuration file by its dotted key; the value is read as YAML.</doc>
<status status="PASS" start="2026-12-25T19:20:54.027139" elapsed="0.048634"/>
</kw>
<kw name="Configure" owner="SageLibrary">
<arg>recovery.stable_after</arg>
<arg>2</arg>
<doc>Change one value of the lab's configuration file by its dotted key; the value is read as YAML.</doc>
<status status="PASS" start="2026-12-25T19:20:54.076447" elapsed="0.039414"/>
</kw>
<kw name="Keep The Configuration" owner="SageLibrary">
<doc>From now on `Restore The Configuration` goes back to the configuration as it is now.</doc>
<status status="PASS" start="2026-12-25T19:20:54.116510" elapsed="0.006556"/>
</kw>
<kw name="The Cluster Is Running" owner="cluster">
<kw name="Let The Cluster Run" owner="SageLibrary">
<tag>operation</tag>
<doc>Start what does not run, for the steps that follow; it fails when something does not run then.</doc>
<status status="PASS" start="2026-12-25T19:20:54.126436" elapsed="37.372287"/>
</kw>
<doc>Whatever ran before: every node runs now. What runs already is left alone.</doc>
<status status="PASS" start="2026-12-25T19:20:54.125895" elapsed="38.110295"/>
</kw>
<kw name="Everything Should Run" owner="SageLibrary">
<doc>The supervisor calls every node running, and so do the node and Ray; where there is none, they alone.</doc>
<status status="PASS" start="2026-12-25T19:21:32.236499" elapsed="1.042096"/>
</kw>
<doc>For suites about failures: every node runs, and the supervisor watches over them.
A node that ran for two seconds is well again: what became of it in one test does not count in the next.</doc>
<status status="PASS" start="2026-12-25T19:20:50.469927" elapsed="42.809392"/>
</kw>
<test id="s1-t1" name="A Killed Raylet" line="7">
<kw name="Fault Should Be Repaired" owner="SageLibrary">
<arg>raylet killed</arg>
<arg>worker-1</arg>
<tag>breaks</tag>
<doc>The supervisor notices the fault, repairs the target, and everything runs again.</doc>
<status status="PASS" start="2026-12-25T19:21:34.983782" elapsed="22.113129"/>
</kw>
<status status="PASS" start="2026-12-25T19:21:33.280791" elapsed="23.816531"/>
</test>
<kw name="Leave The Lab" owner="SageLibrary" type="TEARDOWN">
<doc>Stop the cluster and, when no outer suite uses it, take the lab down.</doc>
<status status="PASS" start="2026-12-25T19:22:01.017625" elapsed="2.227121"/>
</kw>
<status status="PASS" start="2026-12-25T19:20:49.165572" elapsed="74.081993"/>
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
<msg time="2026-12-25T19:22:03.244494" level="WARN">KEEP_LAB is set: lab stored stays up; take it down with: SAGE_LAB_HOME=/STORED/labs sage-lab down --name stored</msg>
</errors>
</robot>
