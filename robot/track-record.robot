*** Settings ***
Documentation    Published bugs of Ray, each reproduced on nodes of its own. A test passes as long as Ray has the bug
...              on the recorded releases and on no other: so a fixed one is noticed, and one that came back too.
...
...              SAGE_LAB_RAY=2.49.2 in the environment tries another release of Ray than the installed one. ISSUE is
...              the number at github.com/ray-project/ray/issues, UNTIL the last release that has it, if it was fixed.

Library          SageLibrary

Test Timeout     5 minutes
Test Template    Ray Bug Should Affect Only Listed Releases

Test Tags        track-record    service    destructive


*** Test Cases ***    ISSUE    SINCE    UNTIL
Stop Ends Programs That Are Not Ray's    6134
Stop Leaves A File That Names The Stopped Cluster    45771
A Refused Worker Leaves Its Raylet Running    61836    until=2.54.1
A Version May Not Differ Even Where That Is Allowed    50511
The Directory Of A Worker's Files Is Ignored    40628    until=2.53.0
Two Starts Make Two Nodes Of One Machine    26390
Status Lists Dead Nodes As Active    63566    since=2.51.0    until=2.58.2
A Job Waits For Ever For Its Start    55133    until=2.49.2
Every Job Leaves A Log File Open    54935    until=2.58.2
Logs Are Refused With A Token    59614    since=2.52.0    until=2.53.0
A Program Is Ended With Its Head    43280
