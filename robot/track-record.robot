*** Settings ***
Documentation    Reproduces published Ray bugs, each in its own lab. A test passes if Ray has the bug on the listed
...              releases and on no other, so it detects both fixes and regressions.
...
...              SAGE_LAB_RAY=2.49.2 in the environment tries another release of Ray than the installed one. ISSUE is
...              the number at github.com/ray-project/ray/issues, UNTIL the last release that has it, if it was fixed.

Library          SageLibrary

Test Timeout     5 minutes
Test Template    Ray Bug Should Affect Only Listed Releases

Test Tags        track-record    service    destructive


*** Test Cases ***    ISSUE    SINCE    UNTIL
Ray's Stop Command Kills Unrelated Programs    6134
Ray's Stop Command Leaves The Old Cluster Address In A File    45771
Ray's Start Command Leaves A Raylet Running After A Version Mismatch    61836    until=2.54.1
Ray's Option To Skip The Version Check Has No Effect    50511
Ray's Start Command Ignores The Temp Dir Option On A Worker    40628    until=2.53.0
Starting Ray Twice Registers One Machine As Two Nodes    26390
Ray's Status Command Lists Dead Nodes As Active    63566    since=2.51.0    until=2.58.2
Ray Leaves A Job Pending After Its Start Timeout    55133    until=2.49.2
Ray Leaks A Log File Descriptor For Each Job    54935    until=2.58.2
Fetching Logs Fails When Token Authentication Is On    59614    since=2.52.0    until=2.53.0
Driver Is Terminated When The Head Goes Away    43280
