"""The argument types for a Prometheus metric and for a comparison with its value."""

from __future__ import annotations

import operator
import re
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Self

from sage_harness.vocabulary.choices import format_suggestion

COMPARISON_OPERATORS = {
    "at least": operator.ge,
    "at most": operator.le,
    "more than": operator.gt,
    "less than": operator.lt,
    "exactly": operator.eq,
}
_LABEL_PATTERN = re.compile(r"""\s*(\w+)\s*=\s*(?:"([^"]*)"|'([^']*)'|([^,"'~]*?))\s*(?:,|$)""")


@dataclass(frozen=True)
class Metric:
    """A metric name with optional labels to match: ``ray_serve_num_http_requests_total{route="/price"}``."""

    name: str
    labels: Mapping[str, str]

    @classmethod
    def parse(cls, text: str) -> Self:
        """Parse a metric name with optional labels. Raises ValueError if it is invalid."""
        match = re.fullmatch(r"([A-Za-z_:][\w:]*)\s*(?:\{(.*)\})?", text.strip())
        if not match or _LABEL_PATTERN.sub("", match[2] or "").strip():
            raise ValueError(f"""invalid metric '{text}'; write a name, or name{{label="value", other="value"}}""")
        return cls(match[1], {name: "".join(values) for name, *values in _LABEL_PATTERN.findall(match[2] or "")})

    def __str__(self) -> str:
        labels = ", ".join(f'{name}="{value}"' for name, value in self.labels.items())
        return f"{self.name}{{{labels}}}" if labels else self.name


@dataclass(frozen=True)
class Comparison:
    """A comparison with a number, such as ``at least 10``, ``at most 3``, ``more than 0`` or ``less than 1.5``.

    A number on its own tests for equality.
    """

    operator_name: str
    threshold: float

    @classmethod
    def parse(cls, text: str) -> Self:
        """Parse a comparison such as ``at least 10``. Raises ValueError if it is invalid."""
        match = re.fullmatch(r"([a-z ]*?) ?(-?\d+(?:\.\d+)?(?:e[+-]?\d+)?)", " ".join(str(text).lower().split()))
        if not match or (match[1] or "exactly") not in COMPARISON_OPERATORS:
            hint = format_suggestion(match[1] if match else str(text), COMPARISON_OPERATORS)
            raise ValueError(
                f"unknown comparison '{text}'{hint} Write a number after: {', '.join(COMPARISON_OPERATORS)}"
            )
        return cls(match[1] or "exactly", float(match[2]))

    def is_satisfied_by(self, value: float) -> bool:
        return bool(COMPARISON_OPERATORS[self.operator_name](value, self.threshold))

    def __str__(self) -> str:
        return f"{self.operator_name} {self.threshold:g}"
