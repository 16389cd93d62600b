"""A request template, which is filled in with new values for each request."""

from __future__ import annotations

import mimetypes
import re
import secrets
from collections.abc import Mapping
from dataclasses import replace
from difflib import get_close_matches
from itertools import cycle
from pathlib import Path

from SageLibrary.application.services.csv_table import read_csv_rows
from SageLibrary.application.services.headers import load_header_secrets, parse_headers
from SageLibrary.application.services.placeholders import (
    ENV_PLACEHOLDER_PREFIX,
    RESPONSE_PLACEHOLDER_PREFIX,
    UNIQUE_VALUE_PLACEHOLDER,
    fill_body_placeholders,
    fill_placeholders,
    fill_url_placeholders,
    find_malformed_placeholders,
    find_placeholder_names,
)
from SageLibrary.application.services.probe import Probe
from SageLibrary.arguments.http_call import HttpCall
from SageLibrary.arguments.paths import locate_path
from SageLibrary.arguments.vocabulary import format_suggestion

REQUEST_SETTING_NAMES = (
    "ask",
    "body",
    "body_file",
    "headers",
    "data",
    "status",
    "expect",
    "field",
    "expect_upgraded",
    "read_back",
)
"""The arguments of `Serve Application` that are also columns of a requests file."""
MIN_TYPO_SIMILARITY = 0.8
FORM_CONTENT_TYPE = "application/x-www-form-urlencoded"
UNIQUE_VALUE_LOWER_BOUND = 10**14
"""The lower bound for generated unique values.

A 15-digit value is valid both as text and as a number, and converts to floating point without loss.
"""


class RequestTemplate:
    """An HTTP request with ``{{name}}`` placeholders, which get new values each time the request is sent."""

    def __init__(self, defaults: Mapping[str, str], row: Mapping[str, str], directory: Path) -> None:
        """Build a template from one row of a requests file, using ``defaults`` for missing settings.

        Body and data files are looked up in ``directory`` first. Raises ValueError for an invalid setting.
        """
        settings = {
            **dict.fromkeys(REQUEST_SETTING_NAMES, ""),
            "ask": "/",
            "status": "200",
            "weight": "1",
            **defaults,
            **row,
        }
        if not re.fullmatch(r"[1-5]\d\d", settings["status"]):
            raise ValueError(f"'{settings['status']}' is not an HTTP status; write a number such as 200")
        weight_match = re.fullmatch(r"(\d+(?:\.\d+)?) ?%?", settings["weight"].replace(",", "."))
        if not weight_match or not float(weight_match[1]):
            raise ValueError(f"the weight is '{settings['weight']}'; write a number above 0")
        if settings["field"] and not settings["expect"]:
            raise ValueError(f"field={settings['field']} has nothing to be compared with; add expect=")
        self.weight = float(weight_match[1])
        body, headers = _load_body_and_headers(settings, directory)
        self.unfilled_probe = Probe(
            HttpCall.parse(settings["ask"]),
            body,
            headers | parse_headers(defaults.get("headers", "")) | parse_headers(row.get("headers", "")),
            int(settings["status"]),
            settings["expect"],
            settings["field"],
            settings["expect_upgraded"] or settings["expect"],
            HttpCall.parse(settings["read_back"]) if settings["read_back"] else None,
        )
        data_path = locate_path(settings["data"], "data file", directory) if settings["data"] else None
        data_rows = read_csv_rows(data_path) if data_path else {}
        self._check_placeholders(list(next(iter(data_rows.values()), {})))
        for number, values in data_rows.items():
            for text in (self.unfilled_probe.expected_text, self.unfilled_probe.expected_text_after_upgrade):
                if text and not fill_placeholders(text, values).strip():
                    raise ValueError(f"{data_path}, row {number}: {text} is empty, so any answer would do; fill it in")
        self.data_row_count = len(data_rows)
        self.probe_count = 0
        """The number of requests that have been built so far."""
        self._data_rows = cycle(list(data_rows.values()) or [{}])
        self._secrets: dict[str, str] = {}

    def load_secrets(self) -> None:
        """Read the environment variables that the request headers refer to.

        The constructor does not read them, so that a dry run works without secrets. Raises ValueError if a variable is
        unset.
        """
        self._secrets = load_header_secrets(self.unfilled_probe.headers)

    def next_probe(self) -> Probe:
        """Build the next request by filling in the template's placeholders.

        The values come from the next row of the CSV data file. ``{{unique}}`` gets a random number.
        """
        unfilled_probe, unique_value = self.unfilled_probe, generate_unique_value()
        self.probe_count += 1
        placeholder_values = {**next(self._data_rows), UNIQUE_VALUE_PLACEHOLDER: unique_value}
        is_form_encoded = unfilled_probe.headers.get("Content-Type", "").startswith(FORM_CONTENT_TYPE)
        return replace(
            unfilled_probe,
            call=fill_path_placeholders(unfilled_probe.call, placeholder_values),
            body=(fill_url_placeholders if is_form_encoded else fill_body_placeholders)(
                unfilled_probe.body, placeholder_values
            ),
            headers={
                name: fill_placeholders(text, placeholder_values | self._secrets, _join_lines)
                for name, text in unfilled_probe.headers.items()
            },
            expected_text=fill_placeholders(unfilled_probe.expected_text, placeholder_values),
            expected_text_after_upgrade=fill_placeholders(
                unfilled_probe.expected_text_after_upgrade, placeholder_values
            ),
            read_back_call=unfilled_probe.read_back_call
            and fill_path_placeholders(unfilled_probe.read_back_call, placeholder_values),
            unique_value=unique_value,
        )

    def _check_placeholders(self, data_columns: list[str]) -> None:
        unfilled_probe, known_names = self.unfilled_probe, [UNIQUE_VALUE_PLACEHOLDER, *data_columns]
        if UNIQUE_VALUE_PLACEHOLDER in data_columns:
            raise ValueError(
                f"the data has a column '{UNIQUE_VALUE_PLACEHOLDER}', which is the name of a built-in value; rename it"
            )
        placeholder_names = find_placeholder_names(unfilled_probe.call.path)
        placeholder_names += [
            name
            for name in find_placeholder_names(*unfilled_probe.headers.values())
            if not name.startswith(ENV_PLACEHOLDER_PREFIX)
        ]
        # Without a data file, braces in a body may be literal text for the application, such as a prompt template.
        body_and_expected_texts = (
            unfilled_probe.body,
            unfilled_probe.expected_text,
            unfilled_probe.expected_text_after_upgrade,
        )
        placeholder_names += [
            name
            for name in find_placeholder_names(*body_and_expected_texts)
            if data_columns
            or name.startswith((ENV_PLACEHOLDER_PREFIX, RESPONSE_PLACEHOLDER_PREFIX))
            or get_close_matches(name.lower(), [UNIQUE_VALUE_PLACEHOLDER], cutoff=MIN_TYPO_SIMILARITY)
        ]
        paths = [call.path for call in (unfilled_probe.call, unfilled_probe.read_back_call) if call]
        for name in (
            *find_malformed_placeholders(*paths, *unfilled_probe.headers.values()),
            *(name for name in find_malformed_placeholders(*body_and_expected_texts) if name in data_columns),
        ):
            raise ValueError(f"'{name}' cannot name a placeholder; use only letters, digits, spaces, '.', '-' and '_'")
        if unfilled_probe.read_back_call:
            placeholder_names += [
                name
                for name in find_placeholder_names(unfilled_probe.read_back_call.path)
                if not name.startswith(RESPONSE_PLACEHOLDER_PREFIX)
            ]
            if UNIQUE_VALUE_PLACEHOLDER not in find_placeholder_names(
                unfilled_probe.call.path, unfilled_probe.body, *unfilled_probe.headers.values()
            ):
                raise ValueError("read_back= cannot tell the writes apart; put {{unique}} in their body or path")
        for name in placeholder_names:
            if name.startswith(ENV_PLACEHOLDER_PREFIX):
                raise ValueError(f"'{name}' is a secret, and is allowed only in headers=")
            if name.startswith(RESPONSE_PLACEHOLDER_PREFIX) and name not in known_names:
                raise ValueError(f"'{name}' is a field of a write's response, and is allowed only in read_back=")
            if name not in known_names:
                hint = format_suggestion(name, known_names, keep_separators=True)
                raise ValueError(
                    f"unknown placeholder '{name}'{hint} Known: {', '.join(known_names)}; data= adds columns"
                )


def generate_unique_value() -> str:
    return str(UNIQUE_VALUE_LOWER_BOUND + secrets.randbelow(9 * UNIQUE_VALUE_LOWER_BOUND))


def fill_path_placeholders(call: HttpCall, placeholder_values: Mapping[str, str]) -> HttpCall:
    return replace(call, path=fill_url_placeholders(call.path, placeholder_values))


def _join_lines(value: str) -> str:
    return " ".join(value.splitlines())


def _load_body_and_headers(settings: Mapping[str, str], directory: Path) -> tuple[str, dict[str, str]]:
    """Return the request body and its headers.

    If the body comes from a file, the Content-Type header is guessed from the file name.
    """
    if not settings["body_file"]:
        return settings["body"], {}
    if settings["body"]:
        raise ValueError("a request has both body= and body_file=; remove one")
    path = locate_path(settings["body_file"], "body file", directory)
    try:
        body = path.read_bytes().decode("utf-8-sig", errors="surrogateescape")  # keeps binary files intact
    except OSError as error:
        raise ValueError(f"{path} cannot be read: {error.strerror}") from error
    content_type = mimetypes.guess_type(path)[0]
    return body, {"Content-Type": content_type} if content_type else {}
