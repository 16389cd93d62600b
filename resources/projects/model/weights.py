"""The part of the model that suites replace for each release."""

VERSION = "first"


def load() -> None:
    """Load the weights, which may be slow or fail."""
