"""Generates the Markdown reference page for all configuration keys from the schema."""

from __future__ import annotations

import ast
import inspect
import json
from collections.abc import Iterator
from itertools import pairwise
from typing import Any

from pydantic.fields import FieldInfo
from pydantic_core import PydanticUndefined

from sage_cluster.config.node_settings import HealthCheck, Image, NodeSettings, Section
from sage_cluster.config.schema import Config
from sage_cluster.config.work import DeclaredJob
from sage_cluster.config.workers import Worker, WorkerGroup

PAGE_INTRODUCTION = """\
# The configuration file

`sage-cluster` reads the file given by `--config` or `$SAGE_CONFIG`. The default is `~/.sage/config.yaml`, or
`~/.sage/cluster.yaml` if only that exists. `sage-cluster config init` creates a commented file, `config check`
validates it, and `config set KEY VALUE` changes one value and leaves the rest untouched.

Every key is optional, but a file without any is refused. Seconds may be fractional. Unknown keys are kept but ignored,
with a warning. A misspelling of a key that guards security or data, such as `auth_token_path` or `exclude`, is refused.
`make docs` generates this page from the configuration schema.

Values are read as typed. In `env`, `labels` and names, `3.10`, `0022` and `no` stay strings. Where a number is
expected, `0022` is 22, quotes are allowed, and `1:30` is refused. Sizes are bytes, or have a unit: `2 GB` is 2 * 10^9
bytes, `2 GiB` is 2 * 2^30. Between braces a value with a comma needs quotes: `{CARDS: "0,1"}`. A no-break space, an
ideographic space or a full-width colon in the file's structure is refused with its line.

Workers take [their settings](#settings-of-every-node) from three places, as in this example. `config check` prints each
node's effective settings, and `config check --resolve` their sources.

```yaml
worker: {num_gpus: 0}                        # every worker
worker_groups:
  gpu: {hosts: "gpu1, gpu2:2222", num_gpus: 4, conda_env: cuda}
workers_ssh_hosts:
  - {host: big, num_cpus: 64, labels: {disk: fast}}
  - admin@old:2222
```
"""


def render_reference() -> str:
    """Render the reference page: a table for each section, then a table of the top-level keys."""
    page_parts = [PAGE_INTRODUCTION, _render_section_table("Settings of every node", NodeSettings)]
    top_level_rows: list[str] = []
    for name, field in Config.model_fields.items():
        if section_class := _get_section_class(field):
            page_parts.append(_render_section_table(name, section_class))
        else:
            top_level_rows.append(_render_row(name, field, _read_field_docstrings(Config)[name]))
    page_parts += [
        _render_section_table("A worker in a list", Worker),
        _render_section_table("A group of workers", WorkerGroup),
    ]
    page_parts += [
        _render_section_table("A declared job", DeclaredJob),
        _render_section_table("A health check", HealthCheck),
        _render_section_table("An image", Image),
    ]
    page_parts.append(_render_table("## At the top level", "", top_level_rows))
    return "\n".join(page_parts)


def _render_section_table(title: str, section: type[Section]) -> str:
    """Render a Markdown table of a section's keys.

    Keys inherited from `NodeSettings` are omitted, because they have their own table. An inherited key is listed only
    if the section gives it a different docstring.
    """
    descriptions = _read_field_docstrings(section)
    has_node_settings = issubclass(section, NodeSettings) and section is not NodeSettings
    node_setting_descriptions = _read_field_docstrings(NodeSettings) if has_node_settings else {}
    fields_to_list = {
        key: field
        for key, field in section.model_fields.items()
        if node_setting_descriptions.get(key) != descriptions[key]
    }
    return _render_table(
        f"## {title}",
        inspect.getdoc(section) or "",
        [_render_row(key, fields_to_list[key], descriptions[key]) for key in fields_to_list],
    )


def flatten_config(config: Config) -> dict[str, Any]:
    """Flatten a configuration into a mapping from dotted key names to values."""
    value_by_dotted_key: dict[str, Any] = {}
    for name, value in config.model_dump(mode="json").items():
        if isinstance(getattr(config, name, None), Section):
            value_by_dotted_key |= {f"{name}.{key}": item for key, item in value.items()}
        else:
            value_by_dotted_key[name] = value
    return value_by_dotted_key


def get_default_settings() -> dict[str, Any]:
    return flatten_config(Config())


def _render_table(title: str, introduction: str, rows: list[str]) -> str:
    header_rows = ["| key | default | allowed values | description |", "|---|---|---|---|"]
    return "\n".join([title, "", *([introduction, ""] if introduction else []), *header_rows, *rows, ""])


def _render_row(key: str, field: FieldInfo, key_description: str) -> str:
    return f"| `{key}` | {_format_default(field)} | {field.description or ''} | {key_description} |"


def _format_default(field: FieldInfo) -> str:
    if field.default is PydanticUndefined or field.default is None:
        return ""
    value = list(field.default) if isinstance(field.default, tuple) else field.default
    return f"`{json.dumps(value).strip(chr(34))}`"


def _get_section_class(field: FieldInfo) -> type[Section] | None:
    annotation = field.annotation
    return annotation if isinstance(annotation, type) and issubclass(annotation, Section) else None


def _read_field_docstrings(section: type[Section]) -> dict[str, str]:
    """Map each key of a configuration section to its docstring. A test ensures that every key has a docstring."""
    descriptions: dict[str, str] = {}
    for base_class in reversed(section.__mro__):
        if issubclass(base_class, Section):
            tree = ast.parse(inspect.getsource(base_class))
            descriptions |= dict(
                _iter_field_docstrings(next(node.body for node in tree.body if isinstance(node, ast.ClassDef)))
            )
    return descriptions


def _iter_field_docstrings(body: list[ast.stmt]) -> Iterator[tuple[str, str]]:
    for statement, next_statement in pairwise(body):
        if not (isinstance(statement, ast.AnnAssign) and isinstance(statement.target, ast.Name)):
            continue
        if isinstance(next_statement, ast.Expr) and isinstance(next_statement.value, ast.Constant):
            yield statement.target.id, str(next_statement.value.value)
