"""The catalogue, and the options of its faults."""

from dataclasses import replace
from types import SimpleNamespace
from typing import cast

import pytest

from sage_lab import Lab
from sage_lab.faults import Family, FaultKind, FaultOptionError, Option, UnknownFaultError, catalogue, kind_of
from sage_lab.faults.families import link
from sage_lab.faults.options import parse_duration, parse_options, resolve_options


def test_every_kind_is_there_once_and_every_family_has_some() -> None:
    names = [entry.name for entry in catalogue()]
    assert len(names) == len(set(names))
    assert names == [kind.value for kind in FaultKind]
    assert {entry.family for entry in catalogue()} == set(Family)


def test_a_member_s_name_is_its_plain_name_in_capitals() -> None:
    assert FaultKind.READ_ONLY_TEMP_DIR == "read-only temp dir"
    for kind in FaultKind:
        assert kind.name == kind.value.replace(" ", "_").replace("-", "_").upper()
    with pytest.raises(AttributeError):
        _ = FaultKind.NO_SUCH_FAULT


@pytest.mark.parametrize("text", ["raylet killed", "Raylet-Killed", "RAYLET_KILLED", FaultKind.RAYLET_KILLED])
def test_a_kind_is_found_however_it_is_written(text: str) -> None:
    assert kind_of(text).name == "raylet killed"


def test_a_wrong_name_is_reported_with_the_near_ones() -> None:
    with pytest.raises(UnknownFaultError, match="raylet killed"):
        kind_of("raylet kiled")


def test_a_kernel_without_the_queue_of_a_fault_is_reported_before_anything_is_done(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """Else the test is inconclusive instead of skipped."""
    monkeypatch.setattr(link, "check_nftables_support", lambda _: "")
    monkeypatch.setattr(link, "check_tbf_support", lambda _: "this kernel has no tbf")
    lab = SimpleNamespace(unsupported_reason=lambda _: "", nodes=[SimpleNamespace(filtered_at="")])
    assert kind_of("limited bandwidth").unsupported_reason(cast(Lab, lab)) == "this kernel has no tbf"


def test_options_are_filled_in_and_text_becomes_numbers() -> None:
    assert resolve_options(kind_of("lossy"), {}) == {"percent": 10.0}
    assert resolve_options(kind_of("port cut"), {"port": "8265"}) == {"port": 8265}


@pytest.mark.parametrize(
    ("kind", "given", "expected"),
    [
        ("lossy", {"percent": "many"}, "use a number"),
        ("lossy", {"percent": 101}, "use 0.1 to 100"),
        ("port cut", {"port": 0}, "use 1 to 65535"),
        ("port cut", {"ports": 1}, "options: port"),
        ("halves", {"controller": "nowhere"}, "use rest or both"),
        ("frozen", {"x": 1}, "options: none"),
    ],
)
def test_a_wrong_option_is_reported_with_what_would_do(kind: str, given: dict[str, object], expected: str) -> None:
    with pytest.raises(FaultOptionError) as raised:
        resolve_options(kind_of(kind), given)
    assert expected in str(raised.value)


def test_options_as_a_person_writes_them() -> None:
    assert parse_options(("percent=20", "path=/a=b")) == {"percent": "20", "path": "/a=b"}
    with pytest.raises(FaultOptionError, match="not an option"):
        parse_options(("percent",))


@pytest.mark.parametrize(("text", "value"), [("30s", 30), ("1m30s", 90), ("500ms", 0.5), ("2", 2), ("1 min", 60)])
def test_a_length_of_time(text: str, value: float) -> None:
    assert parse_duration(text) == value


@pytest.mark.parametrize("text", ["", "soon", "3x", "-1", "inf", "5s later"])
def test_what_is_no_length_of_time(text: str) -> None:
    with pytest.raises(FaultOptionError):
        parse_duration(text)


@pytest.mark.parametrize(("kind", "option"), [("clock jumped", "seconds"), ("clock drifting", "percent")])
def test_a_clock_fault_rejects_zero(kind: str, option: str) -> None:
    assert resolve_options(kind_of(kind), {option: "-1"}) == {option: -1}
    with pytest.raises(FaultOptionError, match=f"{option} cannot be '0'"):
        resolve_options(kind_of(kind), {option: "0"})


@pytest.mark.parametrize(
    ("option", "fix"), [(Option("n", 9, "", least=6), "at least 6"), (Option("n", 1, "", most=4), "at most 4")]
)
def test_an_option_with_one_bound_names_it(option: Option, fix: str) -> None:
    with pytest.raises(FaultOptionError, match=fix):
        resolve_options(replace(kind_of("lossy"), options=(option,)), {"n": 5})
