"""Read the Kubernetes documents of a file, including the items of a ``List``."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from itertools import islice
from pathlib import Path
from typing import Any

from sage_cli.yaml_reader import YamlError, YamlReader
from sage_cluster.config.ray_yaml import RayYamlConstructor

Document = Mapping[str, Any]

RAY_JOB, RAY_SERVICE, RAY_CLUSTER, CONFIG_MAP = "RayJob", "RayService", "RayCluster", "ConfigMap"
MAX_DOCUMENTS = 5000
YAML_READER = YamlReader(constructor_class=RayYamlConstructor)
_RAY_KINDS = {RAY_JOB, RAY_SERVICE, RAY_CLUSTER}
_PARSED_KINDS = {*_RAY_KINDS, CONFIG_MAP}
_LIST_KINDS = {"List", *(f"{kind}List" for kind in _PARSED_KINDS)}
_TOP_LEVEL_KIND_PATTERN = re.compile(r"""(?m)^kind: *["']?(\w+)""")
_ANY_KIND_PATTERN = re.compile(r"""\bkind["']? *:""")
_HELM_OBJECT_PATTERN = re.compile(r"\{\{[^{}\n]*(?<!\w)\.(Values|Release|Chart)\b")
_TEMPLATE_ACTION_PATTERN = re.compile(r"\{\{-? *([.$]|/\*|(if|range|with|end|include|template|toYaml|tpl)\b)")


def read_documents(path: Path) -> list[Document]:
    """Return a file's documents. Those that a lab never uses may have only their ``kind``. Raises ValueError."""
    try:
        text = YAML_READER.read_text(path)
    except OSError as error:
        raise ValueError(f"{path} cannot be read: {error.strerror}") from error
    texts = re.split(r"(?m)^(?=---)", text.removeprefix("\ufeff"))
    documents = list(islice(_parse_documents(path, texts[:MAX_DOCUMENTS]), MAX_DOCUMENTS + 1))
    if max(len(texts), len(documents)) > MAX_DOCUMENTS:
        raise ValueError(
            f"{path} has more than {MAX_DOCUMENTS} documents; keep only the application, its cluster and its ConfigMaps"
        )
    return documents


def get_metadata(document: Document, key: str) -> Any:  # noqa: ANN401 - any YAML value
    """Return an entry of a document's metadata, or None."""
    return (document.get("metadata") or {}).get(key)


def share_namespace(first: Document, second: Document) -> bool:
    """Return whether two documents can refer to each other. One without a namespace may be applied to any."""
    return len({get_metadata(document, "namespace") for document in (first, second)} - {None, ""}) <= 1


def _parse_documents(path: Path, texts: list[str]) -> Iterator[Document]:
    line_offset = 0
    for text in texts:
        match = _TOP_LEVEL_KIND_PATTERN.search(text)
        if match and match[1] not in _PARSED_KINDS | _LIST_KINDS:
            yield {"kind": match[1]}
        elif _ANY_KIND_PATTERN.search(text):
            document = _parse(path, text, line_offset)
            if _get_kind(document) in _RAY_KINDS:  # a template is valid YAML if all its actions are inside of strings
                _refuse_template(path, text, line_offset, _HELM_OBJECT_PATTERN)
            items = document.get("items") if _get_kind(document) in _LIST_KINDS else None
            yield from filter(_get_kind, items if items and isinstance(items, list) else [document])
        line_offset += text.count("\n")


def _get_kind(value: object) -> str:
    return value["kind"] if isinstance(value, dict) and isinstance(value.get("kind"), str) else ""


def _parse(path: Path, text: str, line_offset: int) -> Any:  # noqa: ANN401 - any YAML value
    try:
        return YAML_READER.parse(str(path), text)[1]
    except YamlError:
        _refuse_template(path, text, line_offset, _HELM_OBJECT_PATTERN, _TEMPLATE_ACTION_PATTERN)
    # This fails again, with the file's line numbers. Padding every document would take quadratic time.
    return YAML_READER.parse(str(path), "\n" * line_offset + text)[1]


def _refuse_template(path: Path, text: str, line_offset: int, *patterns: re.Pattern[str]) -> None:
    for number, line in enumerate(text.split("\n"), start=line_offset + 1):
        if any(pattern.search(re.sub(r"(^|\s)#.*", "", line)) for pattern in patterns):
            raise ValueError(
                f"{path}:{number}: this is a Helm template, whose values are not filled in; "
                "render it with 'helm template CHART > rendered.yaml', and name that file"
            )
