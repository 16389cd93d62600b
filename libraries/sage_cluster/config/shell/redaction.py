"""Masks passwords and tokens in shell commands, so that the commands are safe to print."""

from __future__ import annotations

import re

from sage_cluster.config.shell.syntax import MAX_SCRIPT_LENGTH

REDACTION_MASK = "***"
_SENSITIVE_NAME_REGEX = r"(?=[\w.-]*?(?:pass|pwd|secret|token|key|credential|auth))[\w.-]++"
_WORD_REGEX = r"""(?:'[^']*'|"[^"]*"|\S)+"""
_SECRET_PATTERNS = tuple(
    re.compile(pattern, re.IGNORECASE)
    for pattern in (
        rf"((?<![\w.-]){_SENSITIVE_NAME_REGEX}=){_WORD_REGEX}",
        rf"((?<!\S)--{_SENSITIVE_NAME_REGEX} +)(?!-){_WORD_REGEX}",
        rf"""((?<![\w.-]){_SENSITIVE_NAME_REGEX}\\?["']?: *\\?["']?)[^"']+""",
        r"(://)[^/\s]+(?=@)",
        rf"(\b(?:login|sshpass|mysql|redis-cli|curl)\b[^;&|]*? -[pa] *|\bcurl\b[^;&|]*? (?:-u|--user) *){_WORD_REGEX}",
        rf"(\b(?:login|set +{_SENSITIVE_NAME_REGEX}) +)(?!-){_WORD_REGEX}",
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
        text = secret_pattern.sub(rf"\g<1>{REDACTION_MASK}", text)
    return text
