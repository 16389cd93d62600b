"""A test that needs a node to spare is skipped where there is none."""

from __future__ import annotations

from pathlib import Path

import pytest
from robot.api import SkipExecution

from sage_harness.vocabulary.spare import need_nodes, need_spare
from sage_harness.vocabulary.target import Target
from sage_lab import Lab, Topology
from sage_lab.model import SPARE
from sage_lab.providers.registry import Choice


@pytest.mark.parametrize("arguments", [["add", SPARE], [f"{SPARE}:22"]])
def test_a_word_about_a_spare_that_is_not_there_skips(tmp_path: Path, arguments: list[str]) -> None:
    with pytest.raises(SkipExecution, match=f"no {SPARE}; to add: sage-lab up --replace .* --spare {SPARE}"):
        need_spare(Lab("one", tmp_path, Choice(Topology.of(workers=2))), arguments)


def test_other_words_and_a_lab_with_a_spare_do_not(tmp_path: Path) -> None:
    need_spare(Lab("one", tmp_path, Choice(Topology.of(workers=2))), ["worker-1", 5, ["a", "list"], None])
    need_spare(Lab("two", tmp_path, Choice(Topology.of(workers=2, spares=(SPARE,)))), ["add", SPARE])


def test_a_worker_that_the_run_expects_skips_and_one_that_it_does_not_is_left_to_the_test(tmp_path: Path) -> None:
    lab = Lab("one", tmp_path, Choice(Topology.of(workers=1)))
    with pytest.raises(SkipExecution, match=r"no worker-2; to add: .* --workers 2$"):
        need_nodes(lab, ["worker-1", "worker-2"], ["worker-2"])
    need_nodes(lab, ["worker-1", "worker-2"], ["worker-9"])


@pytest.mark.parametrize(("words", "needed"), [("one worker", 1), ("all workers", 1), ("the head + two workers", 2)])
def test_a_target_that_needs_more_workers_skips(tmp_path: Path, words: str, needed: int) -> None:
    small_lab = Lab("one", tmp_path, Choice(Topology.of(workers=needed - 1)))
    with pytest.raises(SkipExecution, match=f"no worker-{needed}; to add: .* --workers {needed}$"):
        need_nodes(small_lab, [], [Target.parse(words)])
    need_nodes(small_lab, [], [words, Target.parse("every node")])
    need_nodes(Lab("two", tmp_path, Choice(Topology.of(workers=needed))), [], [Target.parse(words)])
