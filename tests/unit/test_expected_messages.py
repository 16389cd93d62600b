"""Messages keep the phrases that released suites expect, which a dry run cannot check."""

import ast
import re
import tarfile
from pathlib import Path

import pytest

from tests.releases import HERE, RELEASES

ROOT = Path(__file__).parents[2]
MESSAGE_CHECK = re.compile(
    r"(?:Command Should (?:End|Exit) With {2,}\d+ {2,}.+?|Operation Should (?:Fail|Print|Warn)|Expect Error)"
    r" {2,}(.+)"
)
# Names, numbers and paths vary at run time, so only runs of plain words are compared.
PHRASE = re.compile(r"(?<![^ *])[a-z]+(?: [a-z]+){2,}(?![^ *:;,])")
# These span several literals or come from a suite's own input. The current suites check them on nodes.
ASSEMBLED_AT_RUN_TIME = {
    "acknowledged writes under",
    "before the fault began",
    "but the head has",
    "copy the release",
    "entry point greeting",
    "head may still run its jobs",
    "in a new file",
    "in two pieces",
    "is missing here",
    "is taken by process",
    "made for an older",
    "name only head",
    "of the second",
    "out of range",
    "price list lost",
    "repairs are paused by",
    "runs again with",
    "runs the release",
    "the engine is dead",
    "then put it into the configuration",
    "then take it out of the",
    "this row failed in",
    "was not using the dependency files",
}


@pytest.fixture(scope="module")
def source_strings():
    nodes = [node for path in (ROOT / "libraries").rglob("*.py") for node in ast.walk(ast.parse(path.read_bytes()))]
    docstrings = {node.value for node in nodes if isinstance(node, ast.Expr)}
    return "\n".join(str(node.value) for node in nodes if isinstance(node, ast.Constant) and node not in docstrings)


def read_released_suites():
    for release in RELEASES:
        with tarfile.open(HERE / release / "suites.tar.gz") as archive:
            yield from (archive.extractfile(file).read().decode() for file in archive if file.name.endswith(".robot"))


@pytest.mark.slow
def test_phrases_that_released_suites_expect_are_in_the_source(source_strings):
    steps = re.sub(r"\n +\.\.\.", "", "\n".join(read_released_suites()))
    phrases = {phrase for arguments in MESSAGE_CHECK.findall(steps) for phrase in PHRASE.findall(arguments)}
    assert len(phrases) > 30
    assert [phrase for phrase in phrases - ASSEMBLED_AT_RUN_TIME if phrase not in source_strings] == []
