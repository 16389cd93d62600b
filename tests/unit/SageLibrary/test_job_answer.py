"""A message of Ray's after a script's answer does not hide that answer."""

from unittest.mock import Mock

import pytest

from sage_apps.driver import ProgramProgress
from sage_harness.context import Context
from SageLibrary.keywords.jobs import DriverScriptKeywords


def test_the_last_answer_counts_whatever_follows_it():
    keywords = DriverScriptKeywords(Context())
    keywords._drivers.append(
        Mock(poll_progress=lambda: ProgramProgress(False, "answer 1\nanswer 2\n(raylet) terminated\n  dump", ""))
    )
    keywords.driver_script_output_should_be("2")
    with pytest.raises(AssertionError, match="answered 'answer 2'"):
        keywords.driver_script_output_should_be("1")
