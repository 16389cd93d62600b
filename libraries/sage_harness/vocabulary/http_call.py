"""The argument type for an HTTP request, such as ``GET /price?item=3``."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Self
from urllib.parse import quote

from sage_harness.redaction import redact
from sage_harness.vocabulary.choices import format_suggestion

HTTP_METHODS = ("GET", "POST", "PUT", "PATCH", "DELETE", "HEAD", "OPTIONS")
REQUEST_NAME_PATTERN = r"\w[\w -]*"


@dataclass(frozen=True)
class HttpCall:
    """An HTTP method and path, such as ``GET /price?item=3`` or ``POST /orders``. The method defaults to GET."""

    method: str = "GET"
    path: str = "/"

    @classmethod
    def parse(cls, text: str) -> Self:
        """Parse a request such as ``GET /price?item=3``. Raises ValueError if it is invalid."""
        text = text.strip()
        method, _, path = ("GET", "", text) if text.startswith("/") else text.partition(" ")
        if method.upper() not in HTTP_METHODS:
            hint = format_suggestion(method, [name.lower() for name in HTTP_METHODS])
            raise ValueError(f"unknown method '{method}'{hint} A request is written like 'GET /price?item=3'")
        if not path.strip().startswith("/"):
            raise ValueError(f"the path of '{text}' does not begin with '/'; write it like 'GET /price?item=3'")
        return cls(method.upper(), path.strip())

    @property
    def encoded_path(self) -> str:
        """Return the path with spaces and non-ASCII characters percent-encoded."""
        return quote(self.path, safe="/?&=%:+,;@!$'()*[]")

    def __str__(self) -> str:
        return redact(f"{self.method} {self.path}")
