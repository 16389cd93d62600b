"""The next version of a service, and the answers that are right around its rollout."""

from __future__ import annotations

import pytest

from sage_apps.judge.checks import find_wrong_answers
from sage_apps.judge.history import History, Request, RequestOutcome
from sage_apps.spec.service import Service


@pytest.mark.parametrize(
    ("asked", "ended", "right"), [(1, 2, {"v1"}), (9, 11, {"v1", "v2"}), (19, 25, {"v1", "v2"}), (21, 22, {"v2"})]
)
@pytest.mark.parametrize("answer", ["v1", "v2", "other"])
def test_both_versions_are_right_only_during_the_upgrade(asked, ended, right, answer):
    request = Request(
        "1",
        "",
        "",
        asked,
        "v1",
        True,
        RequestOutcome.ANSWERED,
        ended,
        answer,
        upgrade_expected_and_actual=("v2", answer),
    )
    broken = list(find_wrong_answers(History((request,), upgrade_start_time=10, upgrade_end_time=20)))
    assert bool(broken) == (answer not in right)


def test_a_version_has_its_own_files_and_inherits_the_rest(tmp_path):
    (tmp_path / "serve.yaml").write_text("applications: [{import_path: 'orders:app'}]")
    old = Service.from_arguments("orders/serve.yaml", environment="A=1")
    assert old.load_next_version(str(tmp_path / "serve.yaml")).sources.path == old.sources.path
    (tmp_path / "orders.py").touch()
    new = old.load_next_version(str(tmp_path / "serve.yaml")).sources
    assert (new.path, new.environment) == (tmp_path.resolve(), {"A": "1"})
    assert "asyncpg" in new.requirements


def test_a_script_cannot_be_upgraded():
    with pytest.raises(ValueError, match="use two Serve configs"):
        Service.from_arguments("shop/shop.py").load_next_version("orders/v2.yaml")
