"""The conclusions that the layers above the lab draw from each fault."""

import re
from itertools import combinations

import pytest

from sage_apps.search.search_space import SearchSpace
from sage_harness.vocabulary.faults import ROLLING_RESTART, get_traits
from sage_lab.faults import Kills, catalogue
from sage_test.trial.rows import make_fault_rows

ANSWERS = """
FAULT                       LASTS  TRY HITS        SEARCH HITS  KILLS  ENDS TASKS  SILENT
raylet killed               0 s    each component  worker       -      yes         -
raylet terminated           0 s    each component  worker       -      yes         -
raylet stopped              8 s    each component  worker       -      -           -
raylet crash loop           8 s    each component  worker       -      yes         -
gcs killed                  0 s    the head        head         -      -           -
gcs stopped                 8 s    the head        head         -      -           -
dashboard killed            0 s    the head        head         -      -           -
agent stopped               8 s    each component  worker       -      -           -
worker process killed       0 s    each component  worker       -      yes         -
actor killed                0 s    each component  worker       actor  yes         -
child processes killed      0 s    each component  worker       actor  -           -
dependency killed           5 s    dependency db   db           -      -           -
dependency stopped          5 s    dependency db   db           -      -           -
power cut                   4 s    each component  worker+db    node   yes         yes
evicted                     4 s    each component  worker       node   -           yes
lost for good               8 s    each component  worker       node   yes         yes
head lost                   8 s    the head        head         node   yes         yes
reboot                      0 s    each component  worker+db    node   yes         -
orderly reboot              0 s    each component  worker+db    node   yes         -
reset                       0 s    each component  worker+db    node   yes         -
kernel panic                8 s    each component  worker+db    node   yes         yes
frozen                      8 s    each component  worker+db    -      -           -
isolated                    8 s    each component  worker+db    -      -           -
one way in                  8 s    each component  worker+db    -      -           -
one way out                 8 s    each component  worker+db    -      -           -
halves                      8 s    each component  worker+db    -      -           -
port cut                    8 s    each component  worker+db    -      -           -
rejecting                   8 s    each component  worker+db    -      -           -
delayed                     8 s    each component  worker+db    -      -           -
lossy                       8 s    each component  worker+db    -      -           -
corrupting                  8 s    each component  worker+db    -      -           -
duplicating                 8 s    each component  worker+db    -      -           -
reordering                  8 s    each component  worker+db    -      -           -
limited bandwidth           8 s    each component  worker+db    -      -           -
unplugged                   8 s    each component  worker+db    -      -           -
interface down              8 s    each component  worker+db    -      -           -
sshd down                   8 s    each component  worker+db    -      -           -
key refused                 8 s    each component  worker+db    -      -           -
host key changed            8 s    each component  worker+db    -      -           -
banner silent               8 s    each component  worker+db    -      -           -
connections reset           8 s    each component  worker+db    -      -           -
slow login                  8 s    each component  worker+db    -      -           -
too many sessions           8 s    each component  worker+db    -      -           -
disk slow                   8 s    each component  worker+db    -      -           -
disk failed                 8 s    each component  worker+db    -      -           -
disk read-only              8 s    each component  worker+db    -      -           -
disk full                   8 s    each component  worker+db    -      -           -
read-only temp dir          8 s    each component  worker+db    -      -           -
unwritable temp dir         8 s    each component  worker+db    -      -           -
shared directory full       8 s    the head        head         -      -           -
shared directory gone       8 s    the head        head         -      -           -
cpu hog                     10 s   every node      worker+db    -      -           -
memory hog                  8 s    each component  worker+db    -      -           -
process table exhausted     8 s    each component  worker+db    -      -           -
file descriptors exhausted  8 s    each component  worker+db    -      -           -
clock jumped                8 s    each component  worker+db    -      -           -
clock drifting              8 s    each component  worker+db    -      -           -
port taken                  8 s    each component  worker+db    -      -           -
stale session directory     8 s    each component  worker+db    -      -           -
temp dir emptied            8 s    each component  worker+db    -      -           -
conda missing               8 s    each component  worker+db    -      -           -
ray missing                 8 s    each component  worker+db    -      -           -
wrong ray version           8 s    each component  worker+db    -      -           -
gpu lost                    8 s    each component  worker+db    -      -           -
name unresolvable           8 s    each component  worker+db    -      -           -
"""
ROWS = [re.split(r"  +", line) for line in ANSWERS.strip().splitlines()[1:]]


def answer(name):
    (row,), traits = make_fault_rows([name], ["db"]), get_traits(name)
    pairs = SearchSpace(["worker"], ["db"], True, 1).list_fault_target_pairs([name])
    return [
        name,
        row.duration,
        row.target,
        "+".join(target.split()[-1] for _, target in pairs),
        "node" if traits.kills is Kills.NODE else "actor" if traits.hits_one_actor else "-",
        "yes" if traits.ends_tasks and name != "evicted" else "-",
        "yes" if traits.silences_node else "-",
    ]


@pytest.mark.parametrize("row", ROWS, ids=lambda row: row[0])
def test_each_fault_has_its_answers(row):
    assert answer(row[0]) == row


def test_every_fault_has_a_row():
    assert [row[0] for row in ROWS] == [kind.name for kind in catalogue()]


def describe_row(*names):
    try:
        (row,) = make_fault_rows([" + ".join(names)], ["db"])
    except ValueError as error:
        return str(error).partition("' ")[2]
    return row.target, row.duration, row.option_cells


@pytest.mark.slow
def test_every_pair_gets_the_same_row_in_both_orders():
    pairs = combinations([ROLLING_RESTART, *(row[0] for row in ROWS)], 2)
    assert [pair for pair in pairs if describe_row(*pair) != describe_row(*pair[::-1])] == []


@pytest.mark.parametrize(
    ("names", "expected"),
    [
        (("worker process killed", "frozen"), ("each component", "8 s", ())),
        (("raylet killed", "gcs killed"), ("the head", "0 s", ())),
        (("isolated", "dependency killed"), ("dependency db", "5 s", ())),
        (("gcs killed", "lost for good"), "cannot all hit one machine; give each a target, joined by '+'"),
    ],
)
def test_a_pair_gets_the_row_that_suits_both(names, expected):
    assert describe_row(*names) == describe_row(*names[::-1]) == expected
