"""Sizes as files and tables write them."""

from __future__ import annotations

import pytest

from sage_cli.sizes import parse_size


@pytest.mark.parametrize(
    ("text", "size"), [(7, 7), ("80000000", 80_000_000), ("1.5 GiB", 3 * 2**29), ("2 GB", 2 * 10**9), ("512mib", 2**29)]
)
def test_a_size_is_read(text, size):
    assert parse_size(text) == size


@pytest.mark.parametrize("text", ["", "1.5", "-1 GB", "2 G", "1,5 GiB", "1 GiB 2"])
def test_anything_else_is_refused(text):
    with pytest.raises(ValueError, match=r"1\.5 GiB or 2 GB"):
        parse_size(text)
