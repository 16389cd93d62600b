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
Ray Stop Kills Unrelated Programs    6134
Ray Stop Leaves A Stale Cluster Address File    45771
Ray Start Leaves A Raylet Running After A Version Mismatch Error    61836    until=2.54.1
Ray Ignores The Option That Allows A Version Mismatch    50511
Ray Start Ignores The Temp Dir Option On A Worker    40628    until=2.53.0
Running Ray Start Twice Registers One Machine As Two Nodes    26390
Ray Status Lists Dead Nodes As Active    63566    since=2.51.0    until=2.58.2
Job Stays Pending Forever    55133    until=2.49.2
Ray Leaks A Log File Descriptor For Each Job    54935    until=2.58.2
Fetching Logs Fails When Token Authentication Is On    59614    since=2.52.0    until=2.53.0
Driver Is Terminated When The Head Goes Away    43280
