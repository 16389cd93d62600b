"""Masks passwords and tokens in shell commands, so that the commands are safe to print."""

from __future__ import annotations

import re

from sage_cli.secrets import judge_secrecy
from sage_cluster.config.shell.syntax import MAX_SCRIPT_LENGTH

REDACTION_MASK = "***"
_NAME_REGEX = r"(?P<name>[\w.-]++)"
_WORD_REGEX = r"""(?:'[^']*'|"[^"]*"|\S)+"""
_SECRET_PATTERNS = tuple(
    re.compile(pattern, re.IGNORECASE)
    for pattern in (
        rf"((?<![\w.-]){_NAME_REGEX}=){_WORD_REGEX}",
        rf"((?<!\S)--{_NAME_REGEX} +)(?!-){_WORD_REGEX}",
        rf"""((?<![\w.-]){_NAME_REGEX}\\?["']?: *\\?["']?)[^"']+""",
        r"(://)[^/\s]+(?=@)",
        rf"(\b(?:login|sshpass|mysql|redis-cli|curl)\b[^;&|]*? -[pa] *|\bcurl\b[^;&|]*? (?:-u|--user) *){_WORD_REGEX}",
        rf"(\b(?:login|set +{_NAME_REGEX}) +)(?!-){_WORD_REGEX}",
        r"(\b(?:echo|printf) +)[^|;&]+(?=\|[^|]|>)",
        r"(<<<?).+",
    )
)


def redact_secrets(command: str) -> str:
    """Return a command as a single printable line, with anything that looks like a secret masked."""
    if len(command) > MAX_SCRIPT_LENGTH:
        return f"({len(command)} characters)"
    text = " ".join("".join(character if character.isprintable() else " " for character in command).split())
    for secret_pattern in _SECRET_PATTERNS:
        position = 0
        while match := secret_pattern.search(text, position):
            position = match.end(1)
            if (name := match.groupdict().get("name")) is None or judge_secrecy(name):
                text, position = text[:position] + REDACTION_MASK + text[match.end() :], position + len(REDACTION_MASK)
    return text
