"""Reads the YAML file that defines a cluster manager through shell commands."""

from __future__ import annotations

from pathlib import Path
from typing import Literal

from pydantic import BaseModel, ConfigDict, Field, ValidationError

from sage_lab.errors import YamlFileError
from sage_lab.yaml_file import read_yaml

OperationName = Literal[
    "start", "stop", "restart", "add", "remove", "start head", "stop head", "start workers", "stop workers",
    "restart workers", "restart head", "deploy", "add to list", "run", "status", "list workers",
    "identify", "prepare", "finish",
]  # fmt: skip
REQUIRED_OPERATIONS: tuple[OperationName, ...] = ("start", "stop")


class ManagersError(AssertionError):
    """Raised when the module or YAML file that defines the cluster manager under test is missing or incomplete."""


class ManagerDefinition(BaseModel):
    """The schema of a YAML file that defines a cluster manager through shell commands.

    ``files`` holds templates of the files that the commands read. If ``commands`` has no ``restart`` entry, a restart
    runs ``stop`` and then ``start``. A ``prepare`` entry runs once, before the first operation.

    ``timeout`` is a command's time limit in seconds. ``settle_timeout`` is how many seconds to wait, after a command
    succeeds, for the nodes to reach the expected state. ``ignores`` lists the configuration keys that this manager does
    not support.
    """

    model_config = ConfigDict(extra="forbid", frozen=True)

    about: str
    commands: dict[OperationName, str]
    files: dict[str, str] = Field(default_factory=dict)
    ignores: tuple[str, ...] = ()
    timeout: float = Field(default=150.0, gt=0)
    settle_timeout: float = Field(default=10.0, ge=0)

    @classmethod
    def read(cls, path: Path) -> ManagerDefinition:
        """Load and validate a YAML file that defines a cluster manager.

        Raises ManagersError if the file is unreadable or invalid. The message says where the problem is and what was
        expected.
        """
        try:
            definition = cls.model_validate(read_yaml(path)[1])
        except OSError as error:
            raise ManagersError(f"the managers {path} cannot be read: {error.strerror}") from error
        except YamlFileError as error:
            raise ManagersError(str(error)) from error
        except ValidationError as error:
            problems = "; ".join(f"{'.'.join(map(str, item['loc']))}: {item['msg']}" for item in error.errors())
            raise ManagersError(f"{path}: {problems}; see docs/commands.md#a-file-of-commands") from error
        if missing_operations := [
            operation_name for operation_name in REQUIRED_OPERATIONS if operation_name not in definition.commands
        ]:
            raise ManagersError(f"{path}: commands has no {' and no '.join(missing_operations)}")
        definition.commands.setdefault(
            "restart", "\n".join([definition.commands["stop"], definition.commands["start"]])
        )
        return definition
