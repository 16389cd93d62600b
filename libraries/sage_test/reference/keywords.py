"""Collect the documentation of all Robot keywords in SageLibrary and the resource files, using libdoc."""

from __future__ import annotations

import inspect
from dataclasses import dataclass
from datetime import timedelta
from pathlib import Path
from typing import Any

from robot.libdocpkg import LibraryDocumentation
from robot.utils import secs_to_timestr

from sage_cli.data import get_bundled_path
from SageLibrary.library import SageLibrary
from SageLibrary.translation.words import load_resource_translations, load_translations

BUNDLED_DATA_DIRECTORY = get_bundled_path()
RESOURCE_DIRECTORY = BUNDLED_DATA_DIRECTORY / "resources"
BEGINNER_KEYWORDS = (
    "Bring The Lab Up With A Running Cluster",
    "Bring The Lab Up Without A Supervisor",
    "Show The Timeline And Tear Down The Lab",
    "The Cluster Is Running",
    "The Cluster Is Stopped",
    "Start The Cluster",
    "Stop The Cluster",
    "Start Workers",
    "Stop Workers",
    "The Operation Should Succeed",
    "Node Should Be",
    "Supervisor Should See All Nodes Running",
    "A Task Should Run On Nodes",
    "Run On Node",
    "Inject Fault",
    "Heal Every Fault",
    "Fault Should Be Repaired",
    "Fault Should Need No Repair",
    "Fault Should Raise No Alarm",
    "Work Should Survive",
)
"""The keywords that a newcomer needs first: setups, operations, checks, then faults."""
SELF_TEST_KEYWORD_GROUPS = (
    "Command line",
    "Configuration files",
    "SSH connections",
    "Simulated failures",
    "Stress",
    "Soak",
    "resources/stress.resource",
)
"""The keyword groups that only test `sage_cluster` itself. They are listed last, because few suites need them."""


@dataclass(frozen=True)
class Keyword:
    """The documentation of one Robot keyword.

    In ``arguments``, each optional argument includes its default value. ``doc`` is written in Robot's markup.
    """

    name: str
    arguments: tuple[str, ...]
    doc: str
    group: str
    chinese: str = ""

    @property
    def is_self_test(self) -> bool:
        """Return whether the keyword tests only `sage_cluster` itself."""
        return self.group in SELF_TEST_KEYWORD_GROUPS

    @property
    def summary(self) -> str:
        """Return the first paragraph of the keyword's documentation as a single line."""
        return " ".join(self.doc.split("\n\n")[0].split())

    @property
    def examples(self) -> list[list[str]]:
        """Return the example rows in the keyword's documentation, each as a list of cells."""
        return [line[2:-2].split(" | ") for line in self.doc.splitlines() if line.startswith("| ")]


def load_keywords() -> list[Keyword]:
    """Return all keywords of SageLibrary and the resource files.

    The keywords are sorted by group. The groups in `SELF_TEST_KEYWORD_GROUPS`, which only test `sage_cluster` itself,
    come last.
    """
    group_by_keyword = map_keywords_to_groups()
    chinese_names = {english_name: name for english_name, (name, _) in load_translations().keywords.items()}
    library_keywords = _load_keyword_docs("SageLibrary")
    all_keywords = [_make_keyword(doc, group_by_keyword[doc.name], chinese_names) for doc in library_keywords]
    group_order = list(dict.fromkeys(group_by_keyword.values()))
    all_keywords.sort(key=lambda keyword: (group_order.index(keyword.group), keyword.name))
    for path in list_resource_files():  # A file's Chinese version also translates the keywords that it imports.
        chinese_names |= load_resource_translations(path.name)
    for path in list_resource_files():
        group = str(path.relative_to(BUNDLED_DATA_DIRECTORY))
        resource_keywords = [_make_keyword(doc, group, chinese_names) for doc in _load_keyword_docs(path)]
        all_keywords += sorted(resource_keywords, key=lambda keyword: keyword.name)
    return sorted(all_keywords, key=lambda keyword: keyword.is_self_test)


def load_ssh_library_keywords() -> list[Keyword]:
    """Return the keywords of SSHLibrary, which ``resources/ssh.resource`` imports."""
    return [_make_keyword(doc, "SSHLibrary", {}) for doc in LibraryDocumentation("SSHLibrary").keywords]


def list_resource_files() -> list[Path]:
    return sorted(RESOURCE_DIRECTORY.glob("*.resource"))


def map_keywords_to_groups() -> dict[str, str]:
    """Map the name of each SageLibrary keyword to the title of its group, in the order of definition."""
    return {name: title for name, (title, _) in _read_keyword_group_docs().items()}


def load_keyword_group_introductions() -> dict[str, str]:
    """Map each keyword group and resource file to its introduction.

    An introduction is the text above a group's keywords in the reference. It is written in Robot's markup, and may be
    empty.
    """
    introduction_by_resource = {
        str(path.relative_to(BUNDLED_DATA_DIRECTORY)): LibraryDocumentation(str(path)).doc
        for path in list_resource_files()
    }
    return dict(_read_keyword_group_docs().values()) | introduction_by_resource


def _read_keyword_group_docs() -> dict[str, tuple[str, str]]:
    """Map the name of each SageLibrary keyword to the title and introduction of its group.

    Both texts come from the docstring of the class that defines the keyword.
    """
    group_docs_by_keyword = {}
    for name, method in SageLibrary().keywords.items():  # creating the library contacts no machine
        title, _, introduction = (inspect.getdoc(type(method.__self__)) or "").partition("\n\n")
        group_docs_by_keyword[name.replace("_", " ").title()] = title.removesuffix("."), introduction
    return group_docs_by_keyword


def write_html_reference(path: Path) -> None:
    """Write one searchable libdoc HTML page for all keywords of SageLibrary and the resource files.

    Each keyword is tagged with its group.
    """
    library_doc = LibraryDocumentation("SageLibrary")
    group_by_keyword = map_keywords_to_groups()
    for keyword in library_doc.keywords:
        keyword.tags.add([group_by_keyword[keyword.name]])
    keyword_docs = list(library_doc.keywords)
    for resource in list_resource_files():
        resource_keywords = _load_keyword_docs(resource)
        for keyword in resource_keywords:
            keyword.tags.add([f"resources/{resource.name}"])
        keyword_docs += resource_keywords
    for keyword in keyword_docs:
        keyword.source = None
    library_doc.keywords = sorted(keyword_docs, key=lambda keyword: str(keyword.name))
    library_doc.source = None
    path.parent.mkdir(parents=True, exist_ok=True)
    library_doc.save(str(path), "HTML")


def _load_keyword_docs(library_or_resource: str | Path) -> list[Any]:
    """Load the keywords of a library or resource file with libdoc."""
    return list(LibraryDocumentation(str(library_or_resource)).keywords)


def _make_keyword(libdoc_keyword: Any, group: str, chinese_names: dict[str, str]) -> Keyword:  # noqa: ANN401 - libdoc has no type hints
    arguments = tuple(_format_argument(argument) for argument in libdoc_keyword.args if argument.name)
    return Keyword(
        libdoc_keyword.name, arguments, libdoc_keyword.doc, group, chinese_names.get(libdoc_keyword.name, "")
    )


def _format_argument(argument: Any) -> str:  # noqa: ANN401 - libdoc has no type hints
    if argument.kind == "VAR_POSITIONAL":
        return f"*{argument.name}"
    if argument.required:
        return str(argument.name)
    return f"{argument.name}={_format_default(argument.default)}"


def _format_default(default: Any) -> str:  # noqa: ANN401 - any default
    if isinstance(default, timedelta):
        return str(secs_to_timestr(default.total_seconds()))
    return "" if default is None else str(default)
