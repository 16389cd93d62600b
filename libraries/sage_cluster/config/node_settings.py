"""Settings that any node can have: the head, all workers, a group of them, or one."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Annotated, Any

from pydantic import BaseModel, ConfigDict, Field, model_validator

from sage_cluster.config import values

WHERE_RAY_IS = frozenset({"conda_env", "python_path", "ray_command"})
"""These locate Ray together: the nearest place that sets one of them overrides all of them."""


class Section(BaseModel):
    """A mapping of the file. Unknown keys are kept; an empty text means "not set"."""

    model_config = ConfigDict(frozen=True, extra="allow")

    @model_validator(mode="before")
    @classmethod
    def _without_empty_texts(cls, data: Any) -> Any:  # noqa: ANN401 - whatever the file has in this place
        return {key: value for key, value in data.items() if value != ""} if isinstance(data, dict) else data


class NodeSettings(Section):
    """Settings of `head`, of `worker` for all workers, of a group of them, or of one worker.

    The nearest takes precedence; `resources`, `labels` and `env` are put together. Paths are the node's, but for
    `key_path`.
    """

    user: values.OptionalUser = None
    """Who logs in there; otherwise `ssh.user`."""
    key_path: values.KeyPath = None
    """The private key for it, on this machine; otherwise `ssh.key_path`."""
    bind_host: values.OptionalHost = None
    """The node's address that Ray uses; otherwise `head.host`, and on a worker the one that leads to the head."""
    temp_dir: values.OptionalTempDir = None
    """Ray's files."""
    log_dir: values.OptionalLine = None
    """Where Ray's logs are kept when a session has ended."""
    sage_home: values.OptionalLine = None
    """Where deployed releases lie; otherwise `~/.sage`. Nodes that share a home need `~/.sage/{name}` to go back."""
    conda_env: values.OptionalLine = None
    """The conda environment that has Ray; it is activated."""
    python_path: values.OptionalLine = None
    """The Python that has Ray: `ray` lies beside it."""
    ray_command: values.OptionalLine = None
    """The `ray` program, or `uv run ray`; otherwise the one of `conda_env`, beside `python_path`, or on the PATH."""
    setup_commands: values.Commands = ()
    """Commands for a login shell (bash) before Ray is looked for and run; `ulimit`, `umask` and `cd` hold for Ray."""
    num_cpus: values.OptionalCpus = None
    """How many CPUs Ray may use; otherwise all."""
    num_gpus: values.OptionalGpus = None
    """How many GPUs Ray may use; otherwise all."""
    memory: values.OptionalBytes = None
    """Memory that tasks and actors may request; otherwise Ray decides."""
    object_store_memory: values.OptionalBytes = None
    """The size of Ray's object store; otherwise Ray decides."""
    resources: values.Resources = {}
    """Resources of your own that tasks and actors may request: `{fast_disk: 1}`."""
    labels: values.Labels = {}
    """Labels by which tasks and actors may choose a node: `{zone: east}`."""
    env: values.Environ = {}
    """Variables of the environment that Ray is started with. They appear in no command line."""
    expand_env: Annotated[bool | None, Field(strict=True, description="true or false")] = None
    """Whether `$NAME`, `${NAME}` and `~` in `env` are expanded on the node (`$$` is a `$`); otherwise they are not."""
    ray_args: values.Arguments = ()
    """Further arguments of `ray start`."""


def nearest(layers: Iterable[tuple[str, Section]]) -> dict[str, tuple[Any, str]]:
    """Each setting of a node with its source, from several sections, the nearest first."""
    found: dict[str, tuple[Any, str]] = {}
    for where, section in layers:
        decided = WHERE_RAY_IS if WHERE_RAY_IS & found.keys() else frozenset()
        explicit = section.model_fields_set - decided
        for key in (key for key in NodeSettings.model_fields if key in explicit):
            value = getattr(section, key)
            if key in found and isinstance(value, dict):
                found[key] = ({**value, **found[key][0]}, f"{found[key][1]}, {where}")
            elif value is not None:
                found.setdefault(key, (value, where))
    return found
