"""Dependencies as suites describe them, and the detection of their use."""

from __future__ import annotations

import pytest

from sage_apps.dependencies.connections import has_traffic, parse_connection_byte_counts
from sage_apps.dependencies.definition import create_dependency

OPEN = "ESTAB 0 0 192.0.2.1:40000 192.0.2.9:5432 cubic bytes_sent:{} bytes_received:7 segs_out:3"
CLOSED = "TIME-WAIT 0 0 [::ffff:192.0.2.9]:5432 [::ffff:192.0.2.{}]:40000"


def test_a_dependency_has_an_address_and_a_package():
    database = create_dependency("PostgreSQL", port=6000)
    assert database.build_env_vars("db")["POSTGRESQL_URL"] == "postgresql://postgres@db:6000/postgres"
    assert database.debian_package == "postgresql"
    assert create_dependency("my-cache", "A=1 /usr/bin/memcached", 11211).debian_package == "memcached"


@pytest.mark.parametrize(
    ("cells", "problem"),
    [(("postgres",), "did you mean 'postgresql'"), (("../a",), "cannot name"), (("redis", "", 80), "port 80")],
)
def test_a_wrong_dependency_is_refused(cells, problem):
    with pytest.raises(ValueError, match=problem):
        create_dependency(*cells)


@pytest.mark.parametrize(
    ("before", "after", "is_used"),
    [
        (OPEN.format(1), OPEN.format(2), True),
        (OPEN.format(1), OPEN.format(1), False),
        ("", CLOSED.format(1), True),
        (CLOSED.format(1), CLOSED.format(1), False),
        ("", CLOSED.format(200), False),
    ],
    ids=["busy pool", "idle pool", "short connection", "earlier connection", "another client"],
)
def test_only_the_clusters_traffic_counts_as_use(before, after, is_used):
    assert (
        has_traffic(*(parse_connection_byte_counts(text, "192.0.2.9:5432", {"192.0.2.1"}) for text in (before, after)))
        == is_used
    )
