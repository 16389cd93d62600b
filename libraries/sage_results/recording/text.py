"""Converts terminal output to plain text."""

from __future__ import annotations

import re

ESCAPE_SEQUENCE_PATTERN = re.compile(
    r"\x1b\[[0-?]*[ -/]*[@-~]"  # colours and cursor movements
    r"|\x1b\][^\x07\x1b\n]*(?:\x07|\x1b\\)"  # window titles and hyperlinks
    r"|\x1b[ -/]*[0-~]"
)
CONTROL_CHARACTER_PATTERN = re.compile(r"[\x00-\x08\x0b-\x1f\x7f-\x9f\u202a-\u202e\u2066-\u2069]")
"""Matches control characters other than tab and newline, and Unicode's bidirectional controls."""
UNENCODABLE_CHARACTER_PATTERN = re.compile(r"[\ud800-\udfff\ufffe\uffff]")


def to_plain_text_lines(text: str) -> list[str]:
    """Split terminal output into lines, and remove escape sequences and control characters.

    If carriage returns overwrite a line, as in a progress bar, only its final text is kept.
    """
    lines = ESCAPE_SEQUENCE_PATTERN.sub("", text).split("\n")
    visible_lines = (line.rstrip("\r").rpartition("\r")[2] for line in lines)
    return [to_xml_characters(line).rstrip() for line in visible_lines]


def to_single_line(text: str) -> str:
    """Collapse text into a single line, removing escape sequences, control characters and repeated whitespace."""
    return " ".join(" ".join(to_plain_text_lines(" ".join(text.split()))).split())


def to_xml_characters(text: str) -> str:
    """Remove the control characters that XML forbids, and replace those that UTF-8 cannot hold."""
    return UNENCODABLE_CHARACTER_PATTERN.sub("\N{REPLACEMENT CHARACTER}", CONTROL_CHARACTER_PATTERN.sub("", text))


def to_console_text(text: str) -> str:
    """Return text that neither a terminal nor GitHub Actions takes for a command.

    GitHub executes log lines that start with ``::``, also after spaces, or that contain ``##[``.
    """
    return disarm_runner_commands("\n".join(to_plain_text_lines(text)))


def disarm_runner_commands(text: str) -> str:
    """Return text in which GitHub Actions finds no workflow command. Colours are kept."""
    return re.sub(r"(?m)^(\s*):(?=:)", r"\1: ", text).replace("##[", "## [")
