"""The live status display at a terminal."""

import os
import sys

from tests.support.terminal import at_terminal

ERASE_LINE = "\x1b[2K"


def test_a_keywords_console_line_does_not_continue_the_status_line(tmp_path):
    (tmp_path / "a.robot").write_text("*** Test Cases ***\nOne\n    Log To Console    [b]lab ${1 + 1}\n")
    console = ("--console", "sage_test.running.progress.Progress")
    command = [sys.executable, "-m", "robot", *console, "--outputdir", str(tmp_path), str(tmp_path / "a.robot")]
    status, shown = at_terminal(command, environ={**os.environ, "TERM": "xterm"})
    assert status == 0
    assert f"{ERASE_LINE}[b]lab 2\r\n" in shown
