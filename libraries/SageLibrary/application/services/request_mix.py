"""The weighted mix of HTTP requests that a test sends to a service."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from pathlib import Path

from SageLibrary.application.services.csv_table import read_csv_rows
from SageLibrary.application.services.headers import parse_headers
from SageLibrary.application.services.placeholders import RESPONSE_PLACEHOLDER_PREFIX, find_placeholder_names
from SageLibrary.application.services.probe import Probe
from SageLibrary.application.services.request_template import REQUEST_SETTING_NAMES, RequestTemplate
from SageLibrary.arguments.paths import locate_path
from SageLibrary.arguments.vocabulary import format_suggestion

DEFAULT_REQUESTS_PER_SECOND, MAX_REQUESTS_PER_SECOND = 10.0, 200.0
REQUESTS_FILE_COLUMNS = (*REQUEST_SETTING_NAMES, "weight", "comment")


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
        self.rate = float(settings.get("rate", DEFAULT_REQUESTS_PER_SECOND))
        if not 0 < self.rate <= MAX_REQUESTS_PER_SECOND:
            raise ValueError(
                f"rate is {self.rate:g}; give more than 0 and at most {MAX_REQUESTS_PER_SECOND:g} requests a second"
            )
        directory = application_path if application_path.is_dir() else application_path.parent
        defaults = {name: settings[name] for name in REQUEST_SETTING_NAMES if name in settings}
        if "requests" in settings:
            path = locate_path(settings["requests"], "requests file", directory)
            self.name, self.templates = path.name, _read_templates(path, defaults)
        else:
            self.templates = [RequestTemplate(defaults, {}, directory)]
            self.name = str(self.templates[0].unfilled_probe.call)
        self._round_robin_credits = [0.0] * len(self.templates)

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

    def load_secrets(self) -> None:
        """Read the environment variables that the request headers refer to. Raises ValueError if one is unset."""
        for template in self.templates:
            template.load_secrets()

    def next_template(self) -> RequestTemplate:
        """Return the next request template, using smooth weighted round-robin.

        Only a few requests are sent during a short fault. Round-robin keeps even those few in proportion to the
        weights, which random selection would not.
        """
        self._round_robin_credits = [
            credit + entry.weight for credit, entry in zip(self._round_robin_credits, self.templates, strict=True)
        ]
        index = self._round_robin_credits.index(max(self._round_robin_credits))
        self._round_robin_credits[index] -= sum(template.weight for template in self.templates)
        return self.templates[index]

    def iter_probes(self, probes_per_template: int = 1) -> Iterator[Probe]:
        """Yield ``probes_per_template`` requests from every template, ignoring the weights."""
        return (template.next_probe() for template in self.templates * probes_per_template)


def _read_templates(path: Path, defaults: Mapping[str, str]) -> list[RequestTemplate]:
    parse_headers(defaults.get("headers", ""))  # validate first, so that an error here is not blamed on a CSV row
    templates = []
    for row_number, row in read_csv_rows(path).items():
        cells = {name.lower().replace(" ", "_"): cell.strip() for name, cell in row.items()}
        if unknown_column := next((name for name in cells if name not in REQUESTS_FILE_COLUMNS), ""):
            hint = format_suggestion(unknown_column, REQUESTS_FILE_COLUMNS, keep_separators=True)
            raise ValueError(
                f"{path}: unknown column '{unknown_column}'{hint} Columns are: {', '.join(REQUESTS_FILE_COLUMNS)}"
            )
        try:
            templates.append(
                RequestTemplate(defaults, {name: cell for name, cell in cells.items() if cell}, path.parent)
            )
        except ValueError as error:
            raise ValueError(f"{path}, row {row_number}: {error}") from error
    return templates
