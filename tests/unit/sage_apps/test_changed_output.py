"""A job without a check of its result does not pass if a fault changes what it prints."""

from types import SimpleNamespace

import pytest

from sage_apps.jobs.promise import find_changed_line


@pytest.mark.parametrize(
    ("baseline", "control", "result", "words"),
    [
        ("invoices: 12", "invoices: 12", "invoices: 13", "'invoices: 12' twice without faults, and 'invoices: 13' now"),
        ("12 rows in 3.1 s", "12 rows in 3.4 s", "13 rows in 9.0 s", "13 rows"),
        ("all equal", "all equal", "MISMATCH", "and not now"),
        ("loss 0.31", "loss 0.29", "loss 0.35", ""),
        ("took 8\ndone in 8 s at 10:01:07", None, "took 21\ndone in 21 s at 10:02:00", ""),
        ("a 1\na 2", None, "retrying\na 2\na 1", ""),
    ],
)
def test_a_changed_line_counts_unless_it_varies_anyway(baseline, control, result, words):
    runs = [SimpleNamespace(output=text) for text in (baseline, result, control)]
    change = find_changed_line(*runs[:2], lambda: runs[2])
    assert (bool(change), words in change) == (bool(words), True)
