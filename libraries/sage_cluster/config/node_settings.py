"""Node settings, which can be given for the head, for all workers, for a worker group or for a single worker."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Annotated, Any, Literal

from pydantic import AfterValidator, BaseModel, BeforeValidator, ConfigDict, Field, model_validator

from sage_cluster.config import values
from sage_cluster.config.run_options import check_run_options

RAY_LOCATION_KEYS = frozenset({"conda_env", "python_path", "ray_command"})
"""The keys that say where Ray is installed.

They are overridden together: if a section sets one of them, it inherits none of them from more general sections.
"""


class Section(BaseModel):
    """Base class for a configuration section. Unknown keys are kept, and an empty string means "not set"."""

    model_config = ConfigDict(frozen=True, extra="allow")

    @model_validator(mode="before")
    @classmethod
    def _drop_empty_strings(cls, data: Any) -> Any:  # noqa: ANN401 - whatever the file has in this place
        return {key: value for key, value in data.items() if value != ""} if isinstance(data, dict) else data


class HealthCheck(Section):
    """The long form of `health_check`: a mapping instead of just a command string. Times are in seconds."""

    command: values.OptionalSingleLineText = None
    """Shell command that exits with 0 if the node is healthy. It runs on the node, in Ray's environment."""
    timeout: values.Seconds = 30.0
    """Time after which a health check is killed and counts as failed."""
    interval: values.Seconds = 30.0
    """Time between the supervisor's checks."""
    failures: values.PositiveInt = 3
    """Consecutive failures until a worker is drained and quarantined."""
    gpus: values.StrictBool = True
    """Also require `nvidia-smi`, if it is installed, to list at least `num_gpus` devices."""


_COERCE_STRING_TO_HEALTH_CHECK = BeforeValidator(lambda check: {"command": check} if isinstance(check, str) else check)


class Image(Section):
    """The long form of `image`: a mapping instead of just a name."""

    name: Annotated[
        Annotated[str, Field(pattern=r"^[A-Za-z0-9][A-Za-z0-9_./:@-]*$")] | None,
        Field(description="an image's name, such as rayproject/ray:2.61.0"),
    ] = None
    """Image with Python and Ray. Default: that of a more general section."""
    engine: Annotated[Literal["docker", "podman"] | None, Field(description="docker or podman")] = None
    """Container engine on the node. Default: `docker`."""
    run_options: Annotated[
        tuple[values.SingleLineText, ...], AfterValidator(check_run_options), Field(description="a list of options")
    ] = ()
    """Options for the engine's `run`, added to those of more general sections: `["-v /data:/data"]`."""

    def extend(self, general: Image) -> Image:
        """Return these settings, completed by those of a more general section."""
        return Image.model_construct(
            name=self.name or general.name,
            engine=self.engine or general.engine,
            run_options=(*general.run_options, *self.run_options),
        )

    def __str__(self) -> str:
        return " ".join(filter(None, (self.name, self.engine and f"({self.engine})", *self.run_options)))


OptionalImage = Annotated[
    Image | None,
    BeforeValidator(lambda image: {"name": image} if isinstance(image, str) else image),
    Field(description="an image's name, or an image"),
]


class NodeSettings(Section):
    """Keys that are valid in `head`, in `worker` (all workers), in a worker group and in a single worker's entry.

    A worker's entry overrides its group, which overrides `worker`. `resources`, `labels`, `env` and `health_check` are
    merged key by key instead. Paths are on the node, except `key_path`, which is on this machine.
    """

    user: values.OptionalUser = None
    """SSH user. Default: `ssh.user`."""
    key_path: values.OptionalSshKeyPath = None
    """SSH private key, on this machine. Default: `ssh.key_path`."""
    bind_host: values.OptionalHost = None
    """Address that Ray uses on the node. Default: `head.host`; on a worker, the address that routes to the head."""
    temp_dir: values.OptionalTempDir = None
    """Ray's temporary directory."""
    log_dir: values.OptionalSingleLineText = None
    """Directory for the logs of finished Ray sessions."""
    sage_home: values.OptionalSingleLineText = None
    """Directory for deployed releases. Default: `~/.sage`. For rollback in a shared home, use `~/.sage/{name}`."""
    image: OptionalImage = None
    """Container image in which Ray runs. Default: `cluster.image`."""
    conda_env: values.OptionalSingleLineText = None
    """Conda environment with Ray; it is activated before Ray runs."""
    python_path: values.OptionalSingleLineText = None
    """Python interpreter that can import Ray. If `ray` is in another directory, also set `ray_command`."""
    ray_command: values.OptionalSingleLineText = None
    """The `ray` executable, or `uv run ray`. Default: found in `conda_env`, next to `python_path`, or on PATH."""
    setup_commands: values.ShellCommands = ()
    """Commands run in a bash login shell before Ray is located and run. Ray inherits `ulimit`, `umask` and `cd`."""
    health_check: Annotated[
        HealthCheck | None, _COERCE_STRING_TO_HEALTH_CHECK, Field(description="a command or a health check")
    ] = None
    """Command that checks a node before Ray starts and periodically afterwards. A failing worker gets no work."""
    num_cpus: values.OptionalCpuCount = None
    """Number of CPUs that Ray may use. Default: all."""
    num_gpus: values.OptionalGpuCount = None
    """Number of GPUs that Ray may use. Default: all."""
    memory: values.OptionalByteSize = None
    """Memory that tasks and actors may request. Default: chosen by Ray."""
    object_store_memory: values.OptionalByteSize = None
    """Size of Ray's object store. Default: chosen by Ray."""
    resources: values.Resources = {}
    """Custom resources that tasks and actors may request: `{fast_disk: 1}`."""
    labels: values.Labels = {}
    """Node labels that tasks and actors can select on: `{zone: east}`."""
    env: values.EnvVariables = {}
    """Environment variables for Ray. They never appear on a command line."""
    expand_env: Annotated[bool | None, Field(strict=True, description="true or false")] = None
    """Expand `$NAME`, `${NAME}` and `~` in `env` on the node (`$$` is a literal `$`). Default: no expansion."""
    ray_args: values.RayStartArgs = ()
    """Extra arguments for `ray start`."""


def merge_settings(layers: Iterable[tuple[str, Section]]) -> dict[str, tuple[Any, str]]:
    """Merge the node settings of several configuration sections into ``{setting name: (value, section name)}``.

    ``layers`` holds (section name, section) pairs, from most specific to most general. More specific sections win.
    """
    settings: dict[str, tuple[Any, str]] = {}
    for section_name, section in layers:
        overridden_keys = RAY_LOCATION_KEYS if RAY_LOCATION_KEYS & settings.keys() else frozenset()
        explicit_keys = section.model_fields_set - overridden_keys
        for key in (key for key in NodeSettings.model_fields if key in explicit_keys):
            value = getattr(section, key)
            if key in settings and isinstance(value, dict):
                settings[key] = ({**value, **settings[key][0]}, f"{settings[key][1]}, {section_name}")
            elif key in settings and isinstance(value, HealthCheck):
                specific_check_fields = settings[key][0].model_dump(exclude_unset=True, exclude_none=True)
                settings[key] = (value.model_copy(update=specific_check_fields), f"{settings[key][1]}, {section_name}")
            elif key in settings and isinstance(value, Image):
                settings[key] = (settings[key][0].extend(value), f"{settings[key][1]}, {section_name}")
            elif value is not None:
                settings.setdefault(key, (value, section_name))
    return settings
