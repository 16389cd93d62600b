"""Read the machine state and lab settings stored in a ``.vagrant`` directory."""

from __future__ import annotations

import hashlib
import json
import os
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from sage_cli.formats import FORMAT_VERSION_KEY, UPGRADE_ADVICE, describe_unsupported_format
from sage_lab.errors import LabError
from sage_lab.migration import UNSAVED_VAGRANT_SETTINGS


@dataclass(frozen=True)
class VagrantProject:
    """A ``.vagrant`` directory. Its files are read directly, without running Vagrant or libvirt."""

    state_directory: Path

    @classmethod
    def find(cls) -> VagrantProject | None:
        """Return the Vagrant project of the current directory.

        Return None if there is no project, or if the project has no lab machines.
        """
        try:
            start_directory = Path(os.environ.get("VAGRANT_CWD") or ".").absolute()
        except FileNotFoundError:  # the working directory was removed
            return None
        # Path.is_file is avoided because it can raise PermissionError.
        project_root = next(
            (path for path in (start_directory, *start_directory.parents) if os.path.isfile(path / "Vagrantfile")),  # noqa: PTH113
            None,
        )
        if project_root is None:
            return None
        project = cls(project_root / os.environ.get("VAGRANT_DOTFILE_PATH", ".vagrant"))
        machine_ids = project.read_machine_ids()
        # Ignore the machines of unrelated Vagrantfiles.
        return (
            project
            if machine_ids and (project.settings_path.exists() or _is_lab_vagrantfile(project_root / "Vagrantfile"))
            else None
        )

    @property
    def settings_path(self) -> Path:
        return self.state_directory / "sage-lab" / "settings.json"

    @property
    def key_path(self) -> Path:
        """The path of the private SSH key for logging in to the machines as root or as the cluster's user."""
        return self.settings_path.with_name("key")

    @property
    def lab_name(self) -> str:
        return str((UNSAVED_VAGRANT_SETTINGS | self.read_settings())["name"])

    @property
    def default_lab_name(self) -> str:
        """The name for a new lab. It includes a hash of the directory, because all users share libvirt's names."""
        return f"vagrant-{hashlib.sha256(os.fsencode(self.state_directory)).hexdigest()[:6]}"

    def get_machine_id_path(self, name: str) -> Path:
        return self.state_directory / "machines" / name / "libvirt" / "id"

    def read_machine_ids(self) -> dict[str, str]:
        """Return the libvirt ID of each existing Vagrant machine, keyed by machine name."""
        id_files = sorted(self.state_directory.glob("machines/*/libvirt/id"))
        return {path.parents[1].name: path.read_text(encoding="utf-8").strip() for path in id_files}

    def read_settings(self) -> dict[str, Any]:
        """Return the settings saved by the last ``vagrant up``, or an empty dict if there are none.

        Raises LabError if the settings cannot be read.
        """
        try:
            settings: dict[str, Any] = json.loads(self.settings_path.read_text(encoding="utf-8"))
            format_problem = describe_unsupported_format({FORMAT_VERSION_KEY: settings[FORMAT_VERSION_KEY]})
        except FileNotFoundError:
            return {}
        except (OSError, ValueError, KeyError, TypeError) as error:
            raise LabError(
                f"the settings of Vagrant's machines cannot be read: {error}",
                where=str(self.settings_path),
                fix="run the command as the user who ran 'vagrant up'; if the file is damaged, remove it, "
                "then run 'vagrant up'",
            ) from error
        if format_problem:
            raise LabError(format_problem, where=str(self.settings_path), fix=UPGRADE_ADVICE)
        return settings


def _is_lab_vagrantfile(vagrantfile: Path) -> bool:
    return b"sage-lab" in vagrantfile.read_bytes()
