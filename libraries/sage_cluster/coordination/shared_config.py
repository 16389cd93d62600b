"""The configuration in effect: the cluster's recorded definition, with this operator's edits and personal settings."""

from __future__ import annotations

import json
import time
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from pydantic import ValidationError

from sage_cluster.config import environment
from sage_cluster.config.definition import MEMBER, WORK_SECTIONS, Key, definition_of, describe, overridden
from sage_cluster.config.schema import Config
from sage_cluster.config.work import read_serve_config
from sage_cluster.config_manager import ConfigManager
from sage_cluster.coordination.intent import DefinitionCache
from sage_cluster.coordination.three_way import ABSENT, Recorded, decoded, digest, encoded
from sage_cluster.errors import ConfigError
from sage_cluster.state.writing import identity

FROM_FILE = "get a current copy, or make this file count with 'sage-cluster reconcile --from-file'"
NAMED_KEYS = 8
PROPOSAL = "proposal"


@dataclass
class Comparison:
    """A comparison of a file's ``own`` definition with the ``recorded`` one. ``saved`` is the file's mtime in ms.

    The file predates the ``outdated`` keys; the ``uncertain`` ones among them may also have been removed on purpose.
    ``bases`` are the digests to remember for the next comparison.
    With a ``conflict``, ``config`` has the file's own settings.
    ``adopted`` are the edits of a colleague's interrupted operation, from one of the ``proposals``.
    ``environments`` has the recorded locks of managed environments, and the ``selection`` among them.
    """

    config: Config
    own: dict[Key, Any]
    recorded: dict[Key, Recorded]
    saved: int
    outdated: dict[Key, Any] = field(default_factory=dict)
    uncertain: list[Key] = field(default_factory=list)
    bases: dict[Key, str] = field(default_factory=dict)
    proposals: dict[Key, Recorded] = field(default_factory=dict)
    adopted: dict[Key, Any] = field(default_factory=dict)
    conflict: str = ""
    environments: dict[Key, Any] = field(default_factory=dict)
    selection: environment.Selection | None = None

    def edits(self, select: Callable[[Key], bool] = lambda _: True) -> dict[Key, Any]:
        """The selected values that the operator has changed and that are not recorded yet; None for a removal."""
        recorded = {key: entry.value for key, entry in self.recorded.items()}
        wanted = dict.fromkeys(recorded) | self.own | self.outdated | self.adopted
        return {key: value for key, value in wanted.items() if select(key) and value != recorded.get(key)}


class SharedConfig:
    """A configuration ``file`` and the local ``copy`` of the recorded definition. The file is only read."""

    def __init__(self, file: ConfigManager) -> None:
        self.file = file
        self.path = file.path
        self.copy = DefinitionCache(file.path)
        self.adopted: dict[Key, Any] = {}
        self.candidate: str | None = None
        """The environment that this process is trying before a switch."""
        self._assumed: frozenset[Key] = frozenset()
        self._last: tuple[object, Comparison] | None = None

    def load(self) -> Config:
        """The configuration in effect. Raises ConfigError."""
        return self.compare().config

    def load_config(self) -> dict[str, Any]:
        """The configuration in effect, as the content of a file."""
        now = self.compare()
        if now.conflict or not now.outdated | now.adopted:
            return self.file.load_config()
        return overridden(self.file.load(), now.own, now.outdated | now.adopted, flags=False)

    def compare(self) -> Comparison:
        """Compare the file with the record. The result is cached, as it is needed for every node."""
        config, files = self.file.load(), [self.path]
        if isinstance(config.work.serve, str):
            files.append(self.path.resolve().parent / Path(config.work.serve).expanduser())
        # A changed file yields a new object, which the state keeps alive. System calls are slow among many threads.
        state = (
            id(config),
            config,
            [identity(file) for file in files[1:]],
            self.copy.state(),
            self._assumed,
            self.adopted,
            self.candidate,
        )
        if (last := self._last) is None or last[0] != state:
            last = self._last = state, self._with_environment(self._compare(config, files))
        return last[1]

    def check(self) -> None:
        """Raise ConfigError if the file's edits and the recorded changes do not form a valid configuration."""
        if conflict := self.compare().conflict:
            raise ConfigError(
                f"this file conflicts with changes of other operators: {conflict}", where=str(self.path), fix=FROM_FILE
            )

    def warnings(self) -> list[str]:
        """Warnings about the file's differences from the cluster."""
        config, warnings = self.load(), self._outdated_keys()
        if not environment.is_requested(config.environment_name, config):
            warnings.append(
                f"the cluster uses {environment.describe(config.environment_name)}; "
                "this file's versions apply at the next 'sage-cluster restart', or 'start' of the stopped cluster"
            )
        return warnings

    def _outdated_keys(self) -> list[str]:
        """A warning that names the outdated keys, if any. Values may be secrets, so it has none."""
        now = self.compare()
        if not (names := sorted(map(describe, now.outdated))):
            return []
        authors = ", ".join(sorted({now.recorded[key].author for key in now.outdated}))
        listed = ", ".join(names[:NAMED_KEYS]) + (f" and {len(names) - NAMED_KEYS} more" if names[NAMED_KEYS:] else "")
        effect = "conflict with it" if now.conflict else "stay in effect"
        return [f"this file predates changes by {authors}, which {effect} ({listed}); {FROM_FILE}"]

    def remember(self, stopped: int = 0) -> None:
        """Note what the file says now, so that later edits are recognised.

        A file that is first used after the cluster was ``stopped``, and was saved since, defines a new cluster.
        """
        now = self.compare()
        if 0 < stopped <= now.saved and not self.copy.read(_bases_of(now.config.head.host)).entries:
            self.claim(now.recorded)
        else:
            self._set_bases(now.bases)

    def claim(self, keys: Iterable[Key]) -> None:
        """Treat the file's values of these keys as deliberate edits."""
        recorded = self.compare().recorded
        self._set_bases({key: recorded[key].history[-1] for key in keys if key in recorded})

    def note_edits(self, keys: Collection[Key]) -> None:
        """Claim keys that a command has just edited, also in a file that has not been compared with the record yet."""
        self.claim(keys)
        now, clock = self.compare(), time.time_ns() // 1_000_000
        edits = {json.dumps(key): (clock, 0, digest(now.own.get(key)), "") for key in keys}
        self.copy.add(_edits_of(now.config.head.host), edits)

    def disclaim(self, keys: Iterable[Key]) -> None:
        """Treat the file's values of these keys as unedited."""
        own = self.compare().own
        self._set_bases({key: digest(own.get(key)) for key in keys})

    @contextmanager
    def assuming(self, keys: Iterable[Key]) -> Iterator[None]:
        """Claim these keys only for a dry run."""
        self._assumed = frozenset(keys)
        try:
            yield
        finally:
            self._assumed = frozenset()

    @contextmanager
    def trying(self, name: str) -> Iterator[None]:
        """Use another managed environment, without recording that."""
        self.candidate = name
        try:
            yield
        finally:
            self.candidate = None

    def record(self, values: Mapping[Key, Any], version: tuple[int, int], author: str) -> None:
        """Add values to the local copy; None removes one."""
        now, entries = self.compare(), {}
        is_addition = any(entry.clock < version[0] for entry in now.recorded.values())
        for key, value in values.items():
            first = [digest(now.own.get(key))] if value is None else [ABSENT] * is_addition
            earlier = now.recorded[key].history if key in now.recorded else first
            entries[json.dumps(key)] = (*version, encoded(value, earlier), author)
        self.copy.add(now.config.head.host, entries)
        self.adopted = {key: value for key, value in self.adopted.items() if key not in values}
        self.disclaim(values)

    def carry_over(self, old_head: str, new_head: str) -> None:
        """Copy the definition to the cluster of another head."""
        self.copy.add(new_head, self.copy.read(old_head).entries)
        self.copy.add(_bases_of(new_head), self.copy.read(_bases_of(old_head)).entries)

    def _set_bases(self, digests: Mapping[Key, str]) -> None:
        if digests:
            name = _bases_of(self.file.load().head.host)
            clock = self.copy.read(name).clock + 1
            self.copy.add(name, {json.dumps(key): (clock, 0, value, "") for key, value in digests.items()})

    def _with_environment(self, now: Comparison) -> Comparison:
        if recorded := now.environments.get(environment.SELECTION):
            with suppress(ValidationError):
                now.selection = environment.Selection.model_validate(recorded)
        if name := now.selection.current if now.selection and self.candidate is None else self.candidate:
            now.config = now.config.in_environment(name)
        return now

    def _compare(self, config: Config, files: list[Path]) -> Comparison:
        recorded, serve, saved = decoded(self.copy.read(config.head.host).entries), config.work.serve, 0
        try:
            serve = read_serve_config(self.path, serve) if isinstance(serve, str) else serve
        except ConfigError:  # reported by whatever applies the work; a stop must not depend on it
            recorded, serve = {key: entry for key, entry in recorded.items() if key[0] not in WORK_SECTIONS}, None
        for file in files:
            with suppress(OSError):
                saved = max(saved, file.stat().st_mtime_ns // 1_000_000)
        proposals = {key: recorded.pop(key) for key in list(recorded) if key[0] == PROPOSAL}
        environments = {key: recorded.pop(key).value for key in list(recorded) if key[0] == environment.ENVIRONMENT}
        now = Comparison(
            config,
            definition_of(config, serve),
            recorded,
            saved,
            proposals=proposals,
            adopted=self.adopted,
            environments=environments,
        )
        bases, edits = self.copy.read(_bases_of(config.head.host)), self.copy.read(_edits_of(config.head.host))
        for key, entry in recorded.items():
            name = json.dumps(key)
            own, base = digest(now.own.get(key)), bases.value(name)
            is_edit = key in self._assumed or (
                not base and edits.value(name) == own and edits.version(name)[0] >= entry.clock
            )
            if not is_edit and entry.is_newer_than(own, base, saved):
                now.outdated[key] = entry.value
            if entry.may_be_removed(own, base, saved):
                now.uncertain.append(key)
            elif own != base and (key in now.outdated or own == entry.history[-1]):
                now.bases[key] = own
        members = {key: value for key, value in now.outdated.items() if key[0] == MEMBER}
        # After a conflict, a stop still has to reach every member.
        for changes in filter(None, (now.outdated | now.adopted, members)):
            try:
                now.config = Config.model_validate(overridden(config, now.own, changes, flags=True))
                break
            except ValidationError as error:
                now.conflict = ascii(error.errors()[0]["msg"].replace("Value error, ", "expected "))[1:-1]
            except (AttributeError, LookupError, TypeError):
                now.conflict = "the cluster's record is damaged"
        return now


def _bases_of(head: str) -> str:
    return f"bases of {head}"


def _edits_of(head: str) -> str:
    return f"edits of {head}"
