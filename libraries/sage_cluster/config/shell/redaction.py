"""Makes a shell command safe to print: one line, with passwords and tokens masked."""

from __future__ import annotations

import re

from sage_cluster.config.shell.syntax import MAX_SCRIPT

MASK = "***"
_NAME = r"(?=[\w.-]*?(?:pass|pwd|secret|token|key|credential|auth))[\w.-]++"
_VALUE = r"""(?:'[^']*'|"[^"]*"|\S)+"""
_SECRETS = tuple(
    re.compile(pattern, re.IGNORECASE)
    for pattern in (
        rf"((?<![\w.-]){_NAME}=){_VALUE}",
        rf"((?<!\S)--{_NAME} +)(?!-){_VALUE}",
        rf"""((?<![\w.-]){_NAME}\\?["']?: *\\?["']?)[^"']+""",
        r"(://)[^/\s]+(?=@)",
        rf"(\b(?:login|sshpass|mysql|redis-cli|curl)\b[^;&|]*? -[pa] *|\bcurl\b[^;&|]*? (?:-u|--user) *){_VALUE}",
        rf"(\b(?:login|set +{_NAME}) +)(?!-){_VALUE}",
        r"(\b(?:echo|printf) +)[^|;&]+(?=\|[^|]|>)",
        r"(<<<?).+",
    )
)


def redacted(command: str) -> str:
    """The command on one line of printable characters, without the values that look like secrets."""
    if len(command) > MAX_SCRIPT:
        return f"({len(command)} characters)"
    text = " ".join("".join(letter if letter.isprintable() else " " for letter in command).split())
    for secret in _SECRETS:
        text = secret.sub(rf"\g<1>{MASK}", text)
    return text
