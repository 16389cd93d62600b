"""Deprecated aliases for renamed keywords. Using an alias logs a warning that gives the new name."""

from __future__ import annotations

from copy import copy

from robotlibcore import DynamicCore

KEYWORD_ALIASES = {
    "Adding A Worker Should Give": "Adding A Worker Should Update The Config",
    "Answer In Json Should Have": "Json Output Should Contain Value",
    "At Most One Should Be Away": "At Most One Worker Should Be Down",
    "Begin Operation": "Start Background Operation",
    "Broken Command Should Have Run Once": "Command Should Not Rerun After A Disconnect",
    "Busy Server Should Be Reached": "Login To A Busy Ssh Server Should Succeed",
    "Call Should Be Refused": "Python Api Call Should Reject Option",
    "Call Should Touch No Worker": "Python Api Call Should Leave All Workers Unchanged",
    "Callers At Once Should Agree With The Model": "Concurrent Operations Should Keep The Cluster Consistent",
    "Command On File Should End With": "Command With Custom Config Should Exit With",
    "Command Should End With": "Command Should Exit With",
    "Command Should Say": "Deployed Command Should Print",
    "Command Should Touch Only": "Command Should Affect Only These Nodes",
    "Command Should Wait": "Command Should Wait For The Cluster Lock",
    "Commands Should Run At Once": "Commands Should Run In Parallel",
    "Declare Worker": "Set Worker Resources And Labels",
    "Deployment Should Have Sent Fewer Files": "Number Of Files Sent Should Be Less Than",
    "Deployment Should Have Sent": "Files Sent By The Deployment Should Be",
    "End Every Operation": "Kill Background Operations",
    "End The Supervisor": "Stop The Supervisor",
    "End The Work": "Stop Workload",
    "Everything On Node Is Killed": "Kill Cluster Processes On",
    "Everything Should Run": "Supervisor Should See All Nodes Running",
    "Execute Remote Command Should Be": "Remote Command Result Should Be",
    "Fault Should Be Waited Out": "Fault Should Need No Repair",
    "Fault Should Come And Go": "Lab Should Inject And Heal The Fault",
    "Fault Should Do No Harm": "Fault Should Raise No Alarm",
    "Fault Should Show As": "Fault Should Put The Node In State",
    "File Should Be Found": "First Listed Config File Should Be Used",
    "File Should Be Refused": "Config File Should Be Rejected",
    "Imported File Should Give": "Imported Config Should Equal",
    "Interrupt The Operation": "Interrupt The Background Operation",
    "Job Begins": "Start Driver Script",
    "Job Should Answer On Nodes": "Result From Each Node Should Be",
    "Job Should Answer": "Driver Script Output Should Be",
    "Keep The Configuration": "Save The Configuration",
    "Keep Workers In The Configuration": "Limit The Number Of Configured Workers To",
    "Kill The Operation": "Kill The Background Operation",
    "Known Hosts With Every Key Revoked": "Create A Known Hosts File With Revoked Keys",
    "Known Hosts With The Keys Swapped": "Create A Known Hosts File With Swapped Keys",
    "Leave The Lab": "Tear Down The Lab",
    "Let Nothing Run": "Ensure The Cluster Is Stopped",
    "Let The Cluster Run": "Ensure The Cluster Is Running",
    "Link Flaps": "Flap The Network Link",
    "Log In With A Locked Key": "Use A Key With A Passphrase",
    "Login Should Work As With Ssh": "Login Should Use The Ssh Config And Agent",
    "Logs Should Be Kept": "Ray Session Logs Should Be Archived",
    "Make Key": "Create Ssh Key",
    "Node Should Be Supervised As": "Supervisor Should Report Node State",
    "Node Should Run Ray Processes": "Node Should Run Only These Ray Processes",
    "Node Should Stay Without Ray": "Ray Should Stay Stopped On",
    "Node Should Stay": "Node State Should Remain",
    "Nodes That Started At Once Should Be": "Number Of Parallel Starts Should Be",
    "Note The Moment": "Start Counting Repairs",
    "Nothing Should Grow In A Soak": "Soak Test Should Find No Leak",
    "Nothing Should Have Been Started": "The Operation Should Have Started No Node",
    "Only These Are Configured": "Set Configured Workers",
    "Only These Keep Running": "Stop And Remove All Workers Except",
    "Operation Should End": "Background Operation Should End",
    "Operation Should Say": "Background Operation Should Print",
    "Operations At Random Should Agree With The Model": "Random Operations Should Keep The Cluster Consistent",
    "Output Should Arrive Whole": "Large Ssh Output Should Arrive Intact",
    "Plug In": "Reconnect Node To The Network",
    "Project Should Reach Workers": "Python Api Should Deploy To Workers",
    "Ray Is Started By Hand": "Start Ray Manually",
    "Ray Itself Should Know Nodes": "Live Ray Nodes Should Be",
    "Ray Should Be As Recorded": "Ray Bug Should Affect Only Listed Releases",
    "Raylet Should Have In Its Environment": "Raylet Environment Variable Should Be",
    "Release Of Node Should Be": "Deployed Release Should Be",
    "Remote Command Should Give": "Remote Command Should Exit With",
    "Removing A Worker Should Give": "Removing A Worker Should Update The Config",
    "Repairs Should Have Been At Most": "Repair Count Should Be At Most",
    "Run Job": "Run Driver Script",
    "Setting Should Give": "Changing A Setting Should Update The Config File",
    "Slow Command Should Be Ended": "Slow Command Should Time Out",
    "Start The Cluster When It Is Free": "Wait For The Lock And Start The Cluster",
    "Supervisor Should Bear A Pause": "Supervisor Should Tolerate Being Suspended",
    "Supervisor Should Record": "Supervisor Should Log Event",
    "Terminal Should Ask": "Command Should Prompt",
    "The Configured Workers": "Get Configured Workers",
    "The Configured": "Get Setting",
    "The Lab Has Workers": "Skip Unless The Lab Has Enough Workers",
    "The Project Is A Copy Of": "Use A Directory As The Project",
    "The Project Is A Damaged Wheel Of": "Use A Corrupted Wheel As The Project",
    "The Project Is The Wheel Of": "Use A Wheel As The Project",
    "The Release Of": "Get Current Release",
    "The Session": "Get Ray Session",
    "The Supervisor": "Get Supervisor Pid",
    "The Work Should": "Workload Should Keep Its Promises",
    "Two Controllers Should Agree With The Model": "Cluster Should Stay Consistent When Two Operators Manage It",
    "Unplug": "Disconnect Node From The Network",
    "What An Editor Saves Meanwhile Should Stay": "Concurrent Edit Should Not Be Lost",
    "Work Begins": "Start Workload",
    "Work Should Survive Whatever Comes": "Work Should Survive Random Faults",
    "Worker Should Be Back Without Help": "Worker Should Recover Automatically",
    "Workers Should Have Started At Once": "Workers Should Have Started In Parallel",
    "Workers Should Load As": "Config File Should Define Workers",
    "Workers That Fit In Memory": "Get Max Worker Count",
    "Write Into The Configuration": "Add Worker To The Configuration",
    "Write Into The Project": "Write Project File",
    "Writers At Once Should Lose Nothing": "Concurrent Config File Edits Should All Be Saved",
}
"""Maps former keyword names to current ones. A keyword keeps its Chinese name when it is renamed."""


def add_aliases(library: DynamicCore) -> None:
    """Register the old name of each renamed keyword as a deprecated alias.

    An alias has the same implementation, arguments and tags as the renamed keyword.
    """
    for old_name, new_name in KEYWORD_ALIASES.items():
        old_method_name, new_method_name = _to_method_name(old_name), _to_method_name(new_name)
        library.keywords[old_method_name] = library.attributes[old_method_name] = library.keywords[new_method_name]
        library.keywords_spec[old_method_name] = spec = copy(library.keywords_spec[new_method_name])
        spec.documentation = f"*DEPRECATED* Use `{new_name}`."


def _to_method_name(keyword: str) -> str:
    return keyword.lower().replace(" ", "_")
