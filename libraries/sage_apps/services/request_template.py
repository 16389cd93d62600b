"""A request template, which is filled in with new values for each request."""

from __future__ import annotations

import json
import mimetypes
import re
import secrets
from collections.abc import Collection, Mapping
from dataclasses import replace
from difflib import get_close_matches
from pathlib import Path
from types import MappingProxyType

from sage_apps.services.flows import KeptAnswers, choose_answers, is_secret_field
from sage_apps.services.headers import find_credential_placeholders, load_env_secrets, parse_headers
from sage_apps.services.placeholders import (
    ENV_PLACEHOLDER_PREFIX,
    RESPONSE_PLACEHOLDER_PREFIX,
    UNIQUE_VALUE_PLACEHOLDER,
    fill_body_placeholders,
    fill_placeholders,
    fill_url_placeholders,
    find_malformed_placeholders,
    find_placeholder_names,
)
from sage_apps.services.probe import Probe, Response
from sage_apps.spec.sources import split_comma_separated
from sage_harness.redaction import register_secret
from sage_harness.spreadsheets.table_file import read_table_rows
from sage_harness.vocabulary.choices import format_suggestion, normalise_name
from sage_harness.vocabulary.http_call import REQUEST_NAME_PATTERN, HttpCall
from sage_harness.vocabulary.paths import locate_path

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

    def __init__(
        self,
        defaults: Mapping[str, str],
        row: Mapping[str, str],
        directory: Path,
        earlier_templates: Mapping[str, RequestTemplate] = MappingProxyType({}),
    ) -> None:
        """Build a template from one row of a requests file, using ``defaults`` for missing settings.

        Body and data files are looked up in ``directory`` first. The request may use the answers of
        ``earlier_templates``, whose keys are their normalised names. Raises ValueError for an invalid setting.
        """
        settings = {
            **dict.fromkeys((*REQUEST_SETTING_NAMES, "name", "rate", "secret"), ""),
            "ask": "/",
            "status": "200",
            "weight": "1",
            **defaults,
            **row,
        }
        statuses = _parse_statuses(settings["status"])
        self.name = _parse_name(settings["name"], earlier_templates)
        if "rate" in row and "weight" in row:
            raise ValueError("a request has both a rate and a weight; remove one")
        self.weight = _parse_amount("weight", settings["weight"].removesuffix("%"))
        self.own_rate = _parse_amount("rate", settings["rate"]) if settings["rate"] else None
        """The requests per second, if they do not follow from the weight."""
        self.is_in_traffic = bool(self.weight) and self.own_rate != 0
        """Whether the request is sent all the time. Otherwise it only prepares the others, as a login does."""
        if settings["field"] and not settings["expect"]:
            raise ValueError(f"field={settings['field']} has nothing to be compared with; add expect=")
        body, headers = _load_body_and_headers(settings, directory)
        self.unfilled_probe = Probe(
            HttpCall.parse(settings["ask"]),
            body,
            headers | parse_headers(defaults.get("headers", "")) | parse_headers(row.get("headers", "")),
            statuses[0],
            settings["expect"],
            settings["field"],
            settings["expect_upgraded"] or settings["expect"],
            HttpCall.parse(settings["read_back"]) if settings["read_back"] else None,
            other_statuses=tuple(statuses[1:]),
        )
        data_path = locate_path(settings["data"], "data file", directory) if settings["data"] else None
        data_rows = read_table_rows(data_path) if data_path else {}
        data_columns = list(next(iter(data_rows.values()), {}))
        secret_names = {
            *split_comma_separated(settings["secret"]),
            *(name for row in data_rows.values() for name, text in row.items() if is_secret_field(name, text)),
        }
        self.answers = KeptAnswers(self.name, secret_names - set(data_columns))
        self._sources, borrowed_names = self._link_to(earlier_templates)
        self._check_placeholders(data_columns, borrowed_names, is_flow=bool(self.name or earlier_templates))
        for number, values in data_rows.items():
            for text in (self.unfilled_probe.expected_text, self.unfilled_probe.expected_text_after_upgrade):
                if text and not fill_placeholders(text, values).strip():
                    raise ValueError(f"{data_path}, row {number}: {text} is empty, so any answer would do; fill it in")
        self.data_row_count = len(data_rows)
        self.probe_count = 0
        """The number of requests that have been built so far."""
        self._data_rows = list(data_rows.values()) or [{}]
        self._secrets: dict[str, str] = {}
        self.mask_columns(secret_names.union(find_credential_placeholders(self.unfilled_probe.headers)))

    def mask_columns(self, names: Collection[str]) -> None:
        """Mask the values of these columns of the data in all later output."""
        for value in (values[name] for values in self._data_rows for name in names if name in values):
            register_secret(value)

    def load_secrets(self) -> None:
        """Read the environment variables that the request refers to.

        The constructor does not read them, so that a dry run works without secrets. Raises ValueError if a variable is
        unset.
        """
        self._secrets = load_env_secrets(*self.list_texts())

    def count_users(self) -> int:
        """Return how many requests it takes to send each data row, and each simulated user's values, once."""
        return max(1, self.data_row_count, *(len(source.by_key) for source in self._sources))

    def next_probe(self) -> Probe:
        """Build the next request by filling in the template's placeholders.

        The values come from the next row of the CSV data file, and from the next simulated user's earlier answers.
        ``{{unique}}`` gets a random number.
        """
        unfilled_probe, unique_value = self.unfilled_probe, generate_unique_value()
        row_index, borrowed = self.probe_count % len(self._data_rows), choose_answers(self._sources, self.probe_count)
        self.probe_count += 1
        sent_values = {**self._data_rows[row_index], UNIQUE_VALUE_PLACEHOLDER: unique_value}
        placeholder_values = {**sent_values, **borrowed.values, **self._secrets}
        lineage = {**borrowed.lineage, self.name: (row_index, *sorted(borrowed.lineage.items()))}

        def receive(probe: Probe, response: Response) -> None:
            self.answers.mask_secrets(response)
            if self.answers.used_fields and probe.is_fulfilled(response):
                self.answers.keep(response, sent_values, lineage)

        is_form_encoded = unfilled_probe.headers.get("Content-Type", "").startswith(FORM_CONTENT_TYPE)
        return replace(
            unfilled_probe,
            call=fill_path_placeholders(unfilled_probe.call, placeholder_values),
            body=(fill_url_placeholders if is_form_encoded else fill_body_placeholders)(
                unfilled_probe.body, placeholder_values
            ),
            headers={
                name: fill_placeholders(text, placeholder_values, _join_lines)
                for name, text in unfilled_probe.headers.items()
            },
            expected_text=fill_placeholders(unfilled_probe.expected_text, placeholder_values),
            expected_text_after_upgrade=fill_placeholders(
                unfilled_probe.expected_text_after_upgrade, placeholder_values
            ),
            read_back_call=unfilled_probe.read_back_call
            and fill_path_placeholders(unfilled_probe.read_back_call, placeholder_values),
            unique_value=unique_value,
            kind=self,
            receive=receive,
            describe_missing_field=lambda response: self.answers.describe_missing_field(response, sent_values),
        )

    def list_texts(self) -> list[str]:
        probe = self.unfilled_probe
        paths = [call.path for call in (probe.call, probe.read_back_call) if call]
        return [*paths, probe.body, *probe.headers.values(), probe.expected_text, probe.expected_text_after_upgrade]

    def _link_to(self, earlier_templates: Mapping[str, RequestTemplate]) -> tuple[list[KeptAnswers], list[str]]:
        """Tell earlier requests which fields this one uses. Return their answers, and the placeholders' names."""
        sources, borrowed_names = [], []
        credential_names = find_credential_placeholders(self.unfilled_probe.headers)
        placeholders = find_placeholder_names(*self.list_texts())
        keys = dict.fromkeys(normalise_name(name.partition(".")[0]) for name in placeholders)
        for template in filter(None, map(earlier_templates.get, keys)):
            prefix = f"{template.name}."
            if names := [name for name in placeholders if name.startswith(prefix)]:
                secret_fields = {name.removeprefix(prefix) for name in names if name in credential_names}
                template.answers.used_fields |= {name.removeprefix(prefix) for name in names}
                template.answers.secret_fields |= secret_fields
                template.mask_columns(secret_fields)
                sources.append(template.answers)
                borrowed_names += names
        return sources, borrowed_names

    def _check_placeholders(self, data_columns: list[str], borrowed_names: list[str], *, is_flow: bool) -> None:
        unfilled_probe, known_names = self.unfilled_probe, [UNIQUE_VALUE_PLACEHOLDER, *data_columns, *borrowed_names]
        if UNIQUE_VALUE_PLACEHOLDER in data_columns:
            raise ValueError(
                f"the data has a column '{UNIQUE_VALUE_PLACEHOLDER}', which is the name of a built-in value; rename it"
            )
        placeholder_names = find_placeholder_names(unfilled_probe.call.path, *unfilled_probe.headers.values())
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
            or name.startswith(RESPONSE_PLACEHOLDER_PREFIX)
            or (is_flow and "." in name)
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
        for name in (name for name in placeholder_names if not name.startswith(ENV_PLACEHOLDER_PREFIX)):
            if name.startswith(RESPONSE_PLACEHOLDER_PREFIX) and name not in known_names:
                raise ValueError(f"'{name}' is a field of a write's response, and is allowed only in read_back=")
            if name not in known_names:
                hint = format_suggestion(name, known_names, keep_separators=True)
                raise ValueError(
                    f"unknown placeholder '{name}'{hint} Known: {', '.join(known_names)}; data= adds columns, "
                    "and NAME.FIELD is from the answer to an earlier row with that name"
                )


def _parse_statuses(text: str) -> list[int]:
    text = re.sub(r",(0+)\b", r".\1", text)  # a spreadsheet may export 200 as 200.0 or 200,0
    parts = re.split(r"\s*(?:[,;/\uff0c\u3001\u6216]|\bor\b|\s)\s*", text.strip())
    if not all(re.fullmatch(r"[1-5]\d\d(\.0+)?", part) for part in parts):
        raise ValueError(f"'{text}' is not an HTTP status; write a number such as 200, or several: 200 or 404")
    return [int(part[:3]) for part in parts]


def _parse_amount(column: str, text: str) -> float:
    if not re.fullmatch(r"\d+([.,]\d+)?", text.strip()):
        raise ValueError(f"the {column} is '{text}'; write a number above 0")
    if re.fullmatch(r"[1-9]\d{0,2}(,\d{3}|\.\d00)", text.strip()):
        whole, decimal = re.sub(r"\D", "", text), float(text.replace(",", "."))
        raise ValueError(f"the {column} '{text}' has two readings; write {whole} or {decimal:g}")
    return float(text.replace(",", "."))


def _parse_name(name: str, earlier_templates: Mapping[str, RequestTemplate]) -> str:
    reserved_names = (ENV_PLACEHOLDER_PREFIX[:-1], RESPONSE_PLACEHOLDER_PREFIX[:-1])
    if name and not re.fullmatch(REQUEST_NAME_PATTERN, name):
        raise ValueError(f"'{name}' cannot name a request; use only letters, digits, spaces, '-' and '_'")
    if name and ((key := normalise_name(name)) in earlier_templates or key in reserved_names):
        raise ValueError(f"the name '{name}' is taken; choose another")
    return name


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
        data = path.read_bytes()
    except OSError as error:
        raise ValueError(f"{path} cannot be read: {error.strerror}") from error
    if json.detect_encoding(data) == "utf-16" and find_placeholder_names(data.decode("utf-16", errors="replace")):
        raise ValueError(f"{path} is UTF-16 text, whose placeholders cannot be filled; save it as UTF-8")
    body = data.decode("utf-8-sig", errors="surrogateescape")  # keeps binary files intact
    content_type = mimetypes.guess_type(path)[0]
    return body, {"Content-Type": content_type} if content_type else {}
