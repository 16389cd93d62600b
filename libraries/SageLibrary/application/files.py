"""Finds an application's files on this machine, and packs its working directory."""

from __future__ import annotations

import difflib
import hashlib
import io
import zipfile
from dataclasses import dataclass
from pathlib import Path

from sage_cli.data import project_root, shipped
from sage_cluster.deployment.source_tree import SourceTree, read_directory

DIRECTORY = "resources/applications"
MAX_BYTES = 100 * 1024**2
DATA = ("/data/", "/datasets/", "*.parquet", "*.h5", "*.ckpt", "*.safetensors", "*.sqlite*", "*.db", "*.log")
"""A deployment leaves these out; an application may need them."""


def locate(name: str, what: str, *first: Path) -> Path:
    """A file or directory by its path from ``first``, from here, from the project, or among the applications.

    Raises ValueError, with the nearest name, when there is none.
    """
    places = [*first, Path.cwd(), project_root(), project_root() / DIRECTORY, shipped(DIRECTORY)]
    paths = [place / Path(name).expanduser() for place in places]
    if found := next((path for path in paths if path.exists()), None):
        return found.resolve()
    hint = next((f"; did you mean '{near}'?" for place in places if (near := _nearest(place, Path(name)))), "")
    raise ValueError(f"the {what} '{name}' does not exist in {places[0]}{hint}")


def _nearest(place: Path, wanted: Path) -> Path | None:
    """The existing path whose every part is nearly that of the wanted one."""
    found = Path()
    for part in wanted.parts:
        if not (place / found / part).exists():
            names = [entry.name for entry in (place / found).glob("*")]
            if not (near := difflib.get_close_matches(part, names, n=1, cutoff=0.7)):
                return None
            found /= near[0]
        else:
            found /= part
    return found


@dataclass(frozen=True)
class Archive:
    """A working directory as a zip file. ``left_out`` has each file that is not in it, with the reason."""

    data: bytes
    left_out: tuple[str, ...] = ()

    @property
    def name(self) -> str:
        """It depends on the content, because Ray caches a working directory by its name."""
        return f"{hashlib.sha256(self.data).hexdigest()[:16]}.zip"


def pack(source: Path) -> Archive:
    """A single file, or a directory without what git or ``.rayignore`` ignores, secrets and caches.

    Raises ValueError when it is too large.
    """
    tree = SourceTree(source.parent, (source.name,), ()) if source.is_file() else _read(source)
    sizes = {name: (tree.root / name).stat().st_size for name in tree.files}
    if sum(sizes.values()) > MAX_BYTES:
        largest = ", ".join(sorted(sizes, key=sizes.__getitem__, reverse=True)[:3])
        raise ValueError(
            f"the working directory {source} has more than {MAX_BYTES >> 20} MiB; "
            f"list large files in its .rayignore, such as {largest}"
        )
    buffer = io.BytesIO()
    with zipfile.ZipFile(buffer, "w") as archive:
        for name in tree.files:
            member = zipfile.ZipInfo(name)
            member.external_attr = (tree.root / name).stat().st_mode << 16
            archive.writestr(member, (tree.root / name).read_bytes(), zipfile.ZIP_DEFLATED)
        # Ray strips the top directory from an archive that has nothing else.
        archive.writestr(zipfile.ZipInfo(".sage-working-dir"), b"")
    return Archive(buffer.getvalue(), tuple(f"{one.path} ({one.reason})" for one in tree.left_out))


def _read(directory: Path) -> SourceTree:
    rayignore = directory / ".rayignore"
    ignored = rayignore.read_text("utf-8-sig", "replace").splitlines() if rayignore.is_file() else []
    return read_directory(directory, [*(f"!{pattern}" for pattern in DATA), *ignored])
