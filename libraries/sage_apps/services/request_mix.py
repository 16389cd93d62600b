"""The weighted mix of HTTP requests that a test sends to a service."""

from __future__ import annotations

import re
import unicodedata
from collections.abc import Iterator, Mapping, Sequence
from difflib import get_close_matches
from pathlib import Path

from robot.api import logger

from sage_apps.services.headers import parse_headers
from sage_apps.services.placeholders import RESPONSE_PLACEHOLDER_PREFIX, find_placeholder_names
from sage_apps.services.probe import Probe
from sage_apps.services.request_template import (
    MIN_TYPO_SIMILARITY,
    REQUEST_SETTING_NAMES,
    RequestTemplate,
)
from sage_harness.spreadsheets.table_file import read_table_rows
from sage_harness.vocabulary.choices import format_suggestion, normalise_name
from sage_harness.vocabulary.paths import locate_path

DEFAULT_REQUESTS_PER_SECOND, MAX_REQUESTS_PER_SECOND = 10.0, 200.0
REQUESTS_FILE_COLUMNS = ("name", *REQUEST_SETTING_NAMES, "weight", "rate", "secret", "comment")
_NOTE_COLUMN_PATTERN = re.compile(r"(id|no|ticket|owner|priority|description|notes?|备注)(_|$)")
_OTHER_COLUMN_NAMES = {"method": "ask", "url": "ask", "path": "ask", "query": "ask", "payload": "body"}


class RequestMix:
    """A weighted set of request templates, to be sent at a total of ``rate`` requests per second.

    The set holds either a single request or all requests from a CSV file.
    """

    def __init__(self, arguments: Mapping[str, object], application_path: Path) -> None:
        """Build the request mix from the arguments of the `Serve Application` keyword.

        The files named by ``requests``, ``body_file`` and ``data`` are looked up in the application's directory first.
        Raises ValueError for invalid arguments.
        """
        settings = {name: str(value) for name, value in arguments.items() if str(value)}
        shared_rate = check_rate(float(settings.get("rate", DEFAULT_REQUESTS_PER_SECOND)))
        directory = application_path if application_path.is_dir() else application_path.parent
        defaults = {name: _compose_names(name, settings[name]) for name in REQUEST_SETTING_NAMES if name in settings}
        if "requests" in settings:
            path = locate_path(settings["requests"], "requests file", directory)
            self.name, self.templates = path.name, _read_templates(path, defaults)
        else:
            self.templates = [RequestTemplate(defaults, {}, directory)]
            self.name = str(self.templates[0].unfilled_probe.call)
        self._all_templates = self.templates
        self.templates = [template for template in self._all_templates if template.is_in_traffic]
        """The requests of the traffic."""
        if not self.templates:
            raise ValueError(f"{self.name} has no request to send; give one a weight above 0")
        total_weight = sum(template.weight for template in self.templates if not template.own_rate)
        self._shares = [one.own_rate or shared_rate * one.weight / total_weight for one in self.templates]
        self.rate = check_rate(round(sum(self._shares), 6))
        self._round_robin_credits = [0.0] * len(self.templates)

    @property
    def has_flows(self) -> bool:
        """Whether a request uses the answer to another."""
        return any(template.answers.used_fields for template in self._all_templates)

    @property
    def lowest_rate(self) -> float:
        """The requests per second of the rarest request."""
        return self.rate * min(self._shares) / sum(self._shares)

    def check_request_name(self, name: str) -> None:
        """Raise ValueError unless a request of the traffic has this normalised name."""
        names = [normalise_name(template.name) for template in self.templates if template.name]
        if name not in names:
            raise ValueError(
                f"no request of the traffic is named '{name}'{format_suggestion(name, names)} "
                "Name it in the column 'name' of requests="
            )

    @property
    def templates_with_read_back(self) -> list[RequestTemplate]:
        return [template for template in self.templates if template.unfilled_probe.read_back_call]

    @property
    def may_miss_duplicate_writes(self) -> bool:
        """Whether a duplicate would go unnoticed if the service stored a write twice.

        This is true if all writes are read back using a value that the service returned, such as a record ID. Reading
        by ID returns one record even if a duplicate exists.
        """
        read_back_paths = [call.path for template in self.templates if (call := template.unfilled_probe.read_back_call)]
        return bool(read_back_paths) and all(
            any(name.startswith(RESPONSE_PLACEHOLDER_PREFIX) for name in find_placeholder_names(path))
            for path in read_back_paths
        )

    def list_texts(self) -> list[str]:
        """Return the parts of all requests that may have placeholders."""
        return [text for template in self._all_templates for text in template.list_texts()]

    def load_secrets(self) -> None:
        """Read the environment variables that the requests refer to. Raises ValueError if one is unset."""
        for template in self._all_templates:
            template.load_secrets()

    def next_template(self) -> RequestTemplate:
        """Return the next request template, using smooth weighted round-robin.

        Only a few requests are sent during a short fault. Round-robin keeps even those few in proportion to the
        weights, which random selection would not.
        """
        self._round_robin_credits = [
            credit + share for credit, share in zip(self._round_robin_credits, self._shares, strict=True)
        ]
        index = self._round_robin_credits.index(max(self._round_robin_credits))
        self._round_robin_credits[index] -= sum(self._shares)
        return self.templates[index]

    def iter_probes(self, probes_per_template: int = 1) -> Iterator[Probe]:
        """Yield ``probes_per_template`` requests from every template, ignoring the weights.

        All flows begin anew, so each request must be sent before the next is taken. One that only prepares others is
        yielded once for each simulated user.
        """
        for template in self._all_templates:
            template.answers.by_key.clear()
        for template in self._all_templates:
            yield from (template.next_probe() for _ in range(1 if template.is_in_traffic else template.count_users()))
        yield from (template.next_probe() for template in self.templates * (probes_per_template - 1))


def check_rate(rate: float) -> float:
    """Return a number of requests per second. Raises ValueError if it is out of range."""
    if not 0 < rate <= MAX_REQUESTS_PER_SECOND:
        raise ValueError(
            f"rate is {rate:g}; give more than 0 and at most {MAX_REQUESTS_PER_SECOND:g} requests a second"
        )
    return rate


def _compose_names(column: str, cell: str) -> str:
    """Join letters with their accents in names and placeholders. All other text is sent as it is written."""
    pattern = r".+" if column in {"name", "secret"} else r"\{\{[^{}]*\}\}"
    return re.sub(pattern, lambda name: unicodedata.normalize("NFC", name[0]), cell)


def _check_columns(path: Path, columns: Sequence[str]) -> None:
    """Warn of extra columns. Raises ValueError for one that seems meant to describe or check a request."""
    absent = [name for name in REQUESTS_FILE_COLUMNS if name not in columns and name != "comment"]
    known = f"Columns are: {', '.join(REQUESTS_FILE_COLUMNS)}"
    for column in (name for name in columns if name not in REQUESTS_FILE_COLUMNS):
        similar = get_close_matches(column, absent, cutoff=MIN_TYPO_SIMILARITY) + [
            name for name in absent if sorted(name) == sorted(column) or f"_{name}" in f"_{column}"
        ]
        if meant := _OTHER_COLUMN_NAMES.get(column) or next(iter(similar), "ask" if "ask" in absent else ""):
            raise ValueError(f"{path}: unknown column '{column}'; did you mean '{meant}'? {known}")
        if "expect" in absent and not _NOTE_COLUMN_PATTERN.match(column):  # in any language, it may have the answers
            raise ValueError(f"{path}: unknown column '{column}'; call it 'expect', or else 'note {column}'. {known}")
        logger.warn(f"{path}: the column '{column}' is ignored. {known}")


def _read_request_rows(path: Path) -> dict[int, dict[str, str]]:
    """Return the filled cells of each row that is more than a comment. Raises ValueError for an unclear table."""
    rows = read_table_rows(path)
    headings: dict[str, str] = {}
    for heading in next(iter(rows.values())):
        if (other := headings.setdefault(heading.lower().replace(" ", "_"), heading)) != heading:
            raise ValueError(f"{path}: '{other}' and '{heading}' are the same column; remove one")
    _check_columns(path, list(headings))
    columns = [column for column in headings if column in REQUESTS_FILE_COLUMNS and column != "comment"]
    requests = {}
    for number, row in rows.items():
        if cells := {column: _compose_names(column, cell) for column in columns if (cell := row[headings[column]])}:
            if cells.keys().isdisjoint(REQUEST_SETTING_NAMES):
                raise ValueError(f"{path}, row {number} describes no request; fill in its 'ask', or remove a total")
            requests[number] = cells
    return requests


def _read_templates(path: Path, defaults: Mapping[str, str]) -> list[RequestTemplate]:
    parse_headers(defaults.get("headers", ""))  # validate first, so that an error here is not blamed on a CSV row
    templates: list[RequestTemplate] = []
    named: dict[str, RequestTemplate] = {}
    rows = _read_request_rows(path)
    for row_number, cells in rows.items():
        try:
            templates.append(template := RequestTemplate(defaults, cells, path.parent, named))
        except ValueError as error:
            raise ValueError(f"{path}, row {row_number}: {error}") from error
        if template.name:
            named[normalise_name(template.name)] = template
    for row_number, template in zip(rows, templates, strict=True):
        if not template.is_in_traffic and not template.answers.used_fields:
            raise ValueError(
                f"{path}, row {row_number}: the weight or rate is 0, and no later row uses its answer; "
                "write a number above 0"
            )
        if not template.is_in_traffic and template.unfilled_probe.read_back_call:
            raise ValueError(f"{path}, row {row_number}: only writes of the traffic are read back; give it a weight")
    return templates
