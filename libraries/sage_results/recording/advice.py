"""Messages that keep their advice as data, and the wording of advice for the command line."""

from __future__ import annotations

import re
from collections.abc import Iterable
from typing import Self

ADVICE_PREFIX = "  -> "
ROBOT_ONLY_ADVICE_PHRASE = " with 'Set Worker Resources And Labels'"
_CLI_OPTION_BY_ARGUMENT_NAME = {
    **{name: f"--{name}" for name in ("cpus", "expect", "gpus", "memory", "rate", "requirements", "results")},
    **{name: f"--{name}" for name in ("ask", "body", "data", "mount", "requests", "timeout", "workers")},
    **{name: f"--{name}" for name in ("times", "when")},
    "body_file": "--body-file",
    "headers": "--header",
    "read_back": "--read-back",
    "environment": "--env",
    "head.num_cpus": "--head-cpus",
    "working_dir": "--working-dir",
}
_QUOTATION_OR_ARGUMENT_PATTERN = re.compile(
    rf"(?<!\w)'[^'\n]*'(?!\w)|(?<!\S)({'|'.join(map(re.escape, _CLI_OPTION_BY_ARGUMENT_NAME))})=(\w?)"
)


class AdvisedMessage(str):
    """A message that reads as its ``problem``, a line for each piece of ``advice``, and an appendix.

    Formatting it into another string leaves only the text; use `prefix_message` instead.
    """

    problem: str
    advice: tuple[str, ...]

    def __new__(cls, text: str, *advice: str, appendix: str = "") -> Self:
        problem, earlier_advice = (text.problem, text.advice) if isinstance(text, AdvisedMessage) else (text, ())
        hints = tuple(dict.fromkeys([*earlier_advice, *advice]))
        lines = "".join(f"\n{ADVICE_PREFIX}{hint}" for hint in hints if hint not in problem)
        message = super().__new__(cls, problem + lines + appendix)
        message.problem, message.advice = problem, hints
        return message


def append_advice(message: str, *advice: str) -> str:
    """Append each piece of advice to a message on a separate line, skipping duplicates."""
    return AdvisedMessage(message, *advice)


def join_messages(separator: str, messages: Iterable[str]) -> str:
    """Join the problems of several messages, and keep their advice."""
    parts = [AdvisedMessage(message) for message in messages]
    advice = (hint for part in parts for hint in part.advice)
    return AdvisedMessage(separator.join(part.problem for part in parts), *advice)


def prefix_message(prefix: str, message: str) -> str:
    """Put text before a message, and keep the message's advice."""
    return join_messages("", [prefix, message])


def find_advised_message(error: BaseException) -> AdvisedMessage | None:
    """Return the message that an error was raised with, even after it got another type or a suffix."""
    cause: BaseException | None = error
    seen = []
    while cause is not None and cause not in seen:
        if cause.args and isinstance(cause.args[0], AdvisedMessage) and str(error).startswith(cause.args[0]):
            return cause.args[0]
        seen.append(cause)
        cause = cause.__cause__ or cause.__context__
    return None


def rewrite_arguments_as_cli_options(text: str) -> str:
    """Replace keyword arguments such as ``cpus=2`` with `sage-test try` options such as ``--cpus 2``.

    Quotations and parts of a word, such as a URL's query, are the user's text and stay unchanged.
    """
    return _QUOTATION_OR_ARGUMENT_PATTERN.sub(
        lambda match: f"{_CLI_OPTION_BY_ARGUMENT_NAME[match[1]]} {match[2]}".strip() if match[1] else match[0],
        text.replace(ROBOT_ONLY_ADVICE_PHRASE, ""),
    )
