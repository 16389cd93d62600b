"""Keep values from a service's answers, such as a login's token, for the requests that use them."""

from __future__ import annotations

import json
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass
from http import HTTPStatus
from http.cookies import SimpleCookie

from sage_apps.services.probe import Response
from sage_cli.secrets import Secrecy, judge_secrecy
from sage_harness.redaction import register_secret

COOKIES_FIELD, HEADER_FIELD_PREFIX = "cookies", "header."
MIN_GUESSED_SECRET_LENGTH = 8
"""A shorter value, such as that of the cookie ``lang=en``, is masked only if it is named as a secret."""
AnswerKey = tuple[object, ...]
"""Identifies a simulated user's answer: the request's data row, and the answers that the request has used."""


@dataclass(frozen=True)
class Answer:
    """The values that later requests take from one answer. ``lineage`` has the key of each answer that led to it."""

    values: Mapping[str, str]
    lineage: Mapping[str, AnswerKey]


class KeptAnswers:
    """The latest answer of one named request for each simulated user."""

    def __init__(self, request_name: str, secret_fields: Collection[str]) -> None:
        self.request_name, self.secret_fields = request_name, set(secret_fields)
        self.used_fields: set[str] = set()
        self.by_key: dict[AnswerKey, Answer] = {}

    def keep(self, response: Response, sent_values: Mapping[str, str], lineage: Mapping[str, AnswerKey]) -> None:
        """Keep the values that other requests use, unless the response lacks one. Sent values count as fields too."""
        values = {name: sent_values.get(name, read_field(response, name)) for name in self.used_fields}
        if all(value is not None for value in values.values()):
            named_values = {f"{self.request_name}.{name}": str(value) for name, value in values.items()}
            self.by_key[lineage[self.request_name]] = Answer(named_values, lineage)

    def mask_secrets(self, response: Response) -> None:
        """Mask the secret fields of a response in all later output, and those that are named like credentials."""
        guessed_fields = {name for name in self.used_fields if is_secret_field(name, read_field(response, name) or "")}
        for name in self.secret_fields | guessed_fields:
            register_secret(read_field(response, name) or "")
        if not self.used_fields and not self.secret_fields:
            return
        # If a secret's field is misspelt, the error shows the body.
        is_secret_missing = any(read_field(response, name) is None for name in self.secret_fields)
        hides_all = is_secret_missing and response.status < HTTPStatus.MULTIPLE_CHOICES
        strings = [text for name, text in response.list_json_strings() if hides_all or judge_secrecy(name, text)]
        for text in (*strings, *_read_cookies(response).values()):
            register_secret(text if len(text) >= MIN_GUESSED_SECRET_LENGTH else "")

    def describe_missing_field(self, response: Response, sent_values: Mapping[str, str]) -> str:
        """Name a used or secret field that this response lacks, or return an empty string."""
        names = sorted((self.used_fields | self.secret_fields) - sent_values.keys())
        return next((f"the field {name}" for name in names if read_field(response, name) is None), "")


def choose_answers(sources: Sequence[KeptAnswers], turn: int) -> Answer:
    """Return the values of the simulated user whose turn it is, from the latest answer of each source.

    The last source chooses the user. Whoever created an order therefore also reads it, with the newest token.
    """
    values: dict[str, str] = {}
    lineage: dict[str, AnswerKey] = {}
    for source in reversed(sources):
        answers = source.by_key.copy()  # other threads add to it
        if answers:
            answer = answers.get(lineage.get(source.request_name, ())) or list(answers.values())[turn % len(answers)]
            values, lineage = {**answer.values, **values}, {**answer.lineage, **lineage}
    return Answer(values, lineage)


def read_field(response: Response, name: str) -> str | None:
    """Return a JSON field, a header (``header.Location``) or all cookies of a response, or None if it is missing."""
    if name == COOKIES_FIELD and (cookies := _read_cookies(response)):
        return "; ".join(f"{cookie}={value}" for cookie, value in cookies.items())
    for header, text in response.headers:
        if f"{HEADER_FIELD_PREFIX}{header}".lower() == name.lower():
            return text
    try:
        value = response.get_json_field(name)
    except LookupError:
        return None
    return value if value is None or isinstance(value, str) else json.dumps(value)


def _read_cookies(response: Response) -> dict[str, str]:
    cookies = (SimpleCookie(text.partition(";")[0]) for name, text in response.headers if name.lower() == "set-cookie")
    return {name: morsel.coded_value for cookie in cookies for name, morsel in cookie.items()}


def is_secret_field(name: str, text: str) -> bool:
    """Return whether a field's value is to be masked wherever it occurs. A short one may be an ordinary word."""
    is_distinct = len(text) >= MIN_GUESSED_SECRET_LENGTH or judge_secrecy(name) is Secrecy.CERTAIN
    return is_distinct and bool(judge_secrecy(name, text))
