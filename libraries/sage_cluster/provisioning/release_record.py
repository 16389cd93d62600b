"""The part of the cluster's record that says which release each node should have, and which one it should run."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass, field, replace

from sage_cluster.on_node.protocol import ReleaseInventory
from sage_cluster.ssh.text import escape_control_characters

MAX_HISTORY_LENGTH = 20
EMPTY_INVENTORY: ReleaseInventory = {"installed": [], "current": "", "previous": "", "running": None}
Inventories = Mapping[str, ReleaseInventory]
ReplicaCounts = dict[str, dict[str, int]]
"""The number of replicas of each deployment, by application."""


def get_package_name(directory_name: str) -> str:
    """Return the name of a release's directory without its number, which differs between nodes."""
    return directory_name.partition("-")[2]


@dataclass(frozen=True)
class Release:
    """One version of a project. It is false if it stands for no code.

    ``packages`` has the name of each platform's package. ``requires`` has the requirements that the project's wheel
    does not declare, and ``source`` is a digest of the project's own files. An adopted release has neither.
    """

    packages: tuple[str, ...] = ()
    requires: tuple[str, ...] = ()
    source: str = ""

    def __post_init__(self) -> None:
        # The record comes from the nodes, and terminals display these names.
        object.__setattr__(self, "packages", tuple(map(escape_control_characters, self.packages)))

    def __bool__(self) -> bool:
        return bool(self.packages)

    def __contains__(self, package: str) -> bool:
        return package in (self.packages or ("",))

    @property
    def name(self) -> str:
        return self.packages[0] if self else ""

    def matches(self, other: Release) -> bool:
        """Return whether both are the same code. One of them may have been built for more platforms."""
        own, others = set(self.packages or ("",)), set(other.packages or ("",))
        return own <= others or others <= own

    def find_directory(self, inventory: ReleaseInventory) -> str:
        """Return the name of this release's directory on a node, or "" if the node lacks it."""
        names = (inventory["current"], *reversed(inventory["installed"]))
        return next((name for name in names if get_package_name(name) in self.packages), "")


@dataclass(frozen=True)
class Assignment:
    """The cluster's release, and the nodes that have another one on purpose."""

    default: Release = Release()
    exceptions: dict[str, Release] = field(default_factory=dict)

    def __bool__(self) -> bool:
        return bool(self.default or self.exceptions)

    def get(self, node: str) -> Release:
        return self.exceptions.get(node, self.default)

    def assign(self, releases: Mapping[str, Release]) -> Assignment:
        default, exceptions = self.default, {}
        for node, release in {**self.exceptions, **releases}.items():
            if not release.matches(self.default):
                exceptions[node] = release
            else:
                default = replace(default, packages=tuple(dict.fromkeys(default.packages + release.packages)))
        return Assignment(default, exceptions)


@dataclass(frozen=True)
class Pin:
    """The release of the declared Serve applications, and its ``paths`` on the nodes. It is false if there is none."""

    release: Release = Release()
    paths: tuple[str, ...] = ()

    def __bool__(self) -> bool:
        return bool(self.release)


@dataclass(frozen=True)
class UnfinishedRoll:
    """The pin that a rolling restart has given to Serve, and the replicas that it has to bring back."""

    pin: Pin
    replicas: ReplicaCounts


@dataclass(frozen=True)
class ReleaseRecord:
    """The deployed and the running releases of one environment. It is false while nothing is deployed.

    ``linked`` names the nodes whose ``current`` link was last seen at their deployed release. If such a link has moved,
    a controller that keeps no record has deployed; any other node has only missed a deployment. ``history`` has the
    releases to roll back to, oldest first. ``rollback`` is set if a rollback, with this id, chose the deployed release.
    ``undone`` has the packages that were rolled back, which a node that joined late may take for its previous ones.
    ``pin`` holds the declared applications to one release from the time when the nodes differ until the next new head.

    In all methods, ``members`` are the names of the cluster's nodes, beginning with the head.
    """

    deployed: Assignment = field(default_factory=Assignment)
    running: Assignment = field(default_factory=Assignment)
    linked: frozenset[str] = frozenset()
    history: tuple[Release, ...] = ()
    rollback: str | None = None
    undone: tuple[str, ...] = ()
    pin: Pin = Pin()
    roll: UnfinishedRoll | None = None

    def __bool__(self) -> bool:
        return bool(self.deployed)

    @property
    def pinned_releases(self) -> list[Release]:
        """The releases that the declared applications may be running, which every node needs."""
        pins = (self.pin, self.roll.pin) if self.roll else (self.pin,)
        return list(dict.fromkeys(pin.release for pin in pins if pin))

    def needs_restart(self, node: str) -> bool:
        return not self.running.get(node).matches(self.deployed.get(node))

    def find_release(self, package: str) -> Release:
        """Return the recorded release that a package belongs to, or else a release of that package alone."""
        known = [self.deployed.default, self.running.default, *self.deployed.exceptions.values(), *self.history]
        return next((release for release in known if package in release), Release((package,)))

    def deploy(self, release: Release, linked: Collection[str]) -> ReleaseRecord:
        """Return the record after a deployment to the whole cluster, which the nodes in ``linked`` have received."""
        former = self.deployed.default
        history = (*self.history, former) if former and not former.matches(release) else self.history
        if former.matches(release):
            release = replace(release, packages=max(former.packages, release.packages, key=len))
        running = replace(self.running, default=release) if self.running.default.matches(release) else self.running
        history = history[-MAX_HISTORY_LENGTH:]
        return replace(
            self,
            deployed=Assignment(release),
            running=running,
            linked=frozenset(linked),
            history=history,
            rollback=None,
        )

    def roll_back(self, release: Release, operation_id: str) -> ReleaseRecord:
        """Return the record after a rollback of the whole cluster, which no node has followed yet."""
        position = max((index for index, each in enumerate(self.history) if each.matches(release)), default=0)
        undone = (*self.undone, *self.deployed.default.packages)[-MAX_HISTORY_LENGTH:]
        history = self.history[:position]
        return replace(
            self,
            deployed=Assignment(release),
            linked=frozenset(),
            history=history,
            rollback=operation_id,
            undone=undone,
        )

    def relink(
        self,
        moved: Mapping[str, Release],
        links: Mapping[str, str],
        members: Sequence[str],
        *,
        keeps_others: bool,
        is_rollback: bool = False,
    ) -> ReleaseRecord:
        """Return the record after single nodes have switched to the releases in ``moved``.

        These are exceptions, unless the head and most nodes have left the cluster's release. The remaining nodes then
        follow them, or become exceptions if ``keeps_others`` is true. ``links`` has the nodes' current packages.
        """
        links = {**links, **{node: release.name for node, release in moved.items()}}
        head_link = links.get(members[0])
        candidates = Counter(release for release in moved.values() if head_link is None or head_link in release)
        voters = [node for node in members if keeps_others or node in links]  # absent and wiped nodes show nothing
        record = self
        for release, _ in candidates.most_common(1):
            followers = {node for node in members if node in moved or links.get(node, "") in release}
            is_first = not (self.deployed.default or keeps_others)
            if (is_first or 2 * len(followers) > len(voters)) and not release.matches(self.deployed.default):
                others = {node: self.deployed.get(node) for node in members if keeps_others and node not in followers}
                deployed = Assignment(release).assign(self.deployed.exceptions | others)
                linked = self.linked.intersection(deployed.exceptions) | followers
                record = self.roll_back(release, "") if is_rollback else self.deploy(release, ())
                record = replace(record, deployed=deployed, linked=linked)
        return replace(record, deployed=record.deployed.assign(moved), linked=record.linked.union(moved))

    def restart(self, node: str, members: Sequence[str]) -> ReleaseRecord:
        """Return the record after an operator has restarted a node. A new head restarts every worker."""
        head, *workers = members
        if node == head:
            return replace(self, running=self.deployed, pin=Pin(), roll=None)
        record = replace(self, running=self.running.assign({node: self.deployed.get(node)}))
        if node in self.deployed.exceptions and self.deployed.exceptions.keys() >= set(workers):
            return record
        if any(map(record.needs_restart, workers)):
            return record
        return replace(self, running=self.deployed.assign({head: self.running.get(head)}))  # new workers follow

    def forget(self, nodes: Collection[str]) -> ReleaseRecord:
        """Return the record without these nodes, so that they come back like any new node."""
        deployed, running = (each.assign(dict.fromkeys(nodes, each.default)) for each in (self.deployed, self.running))
        return replace(self, deployed=deployed, running=running, linked=self.linked.difference(nodes))

    def is_abandoned(self, inventories: Inventories, members: Sequence[str]) -> bool:
        """Return whether every node that had deployed code answers, and none has any now."""
        owners = self.linked.intersection(members) or {node for node in members if self.deployed.get(node)}
        has_code = any(inventory["current"] for inventory in inventories.values())
        return bool(owners) and owners <= inventories.keys() and not has_code

    def adopt(
        self, inventories: Inventories, members: Sequence[str], identify: Callable[[str], Release]
    ) -> ReleaseRecord:
        """Return the record with the deployments and restarts that only the nodes show.

        They come from controllers of earlier releases, or from an interrupted command. ``identify`` returns the release
        of a package.
        """
        links = {
            node: get_package_name(inventory["current"])
            for node, inventory in inventories.items()
            if inventory["current"] or not self.deployed.get(node)  # a wiped node shows no decision
        }
        moved = {
            node: identify(package)
            for node, package in links.items()
            if package not in self.deployed.get(node) and (node in self.linked or not self.deployed.get(node))
        }
        is_rollback = any([inventories[node]["current"]] != inventories[node]["installed"][-1:] for node in moved)
        if not (record := self.relink(moved, links, members, keeps_others=False, is_rollback=is_rollback)):
            return self
        if not is_rollback and record.history != self.history:
            previous = {node: get_package_name(inventories[node]["previous"]) for node in moved}
            unseen = (name for node, name in previous.items() if name and name not in self.deployed.get(node))
            if name := next(unseen, ""):  # there was more than one deployment
                record = replace(record, history=(*record.history, identify(name)))
        runs = {node: each["running"] for node, each in inventories.items() if each["running"] is not None}
        # A worker may have missed a restart, so it stands in for the head only while nothing better is recorded.
        is_recorded = self and self.deployed.default.matches(record.deployed.default)
        witness = (
            members[0]
            if is_recorded or members[0] in runs
            else min(runs, key=lambda node: runs[node] not in self.running.get(node), default="")
        )
        if not witness:
            record = replace(record, running=record.deployed)
        elif (package := runs.get(witness)) and package not in record.running.get(witness):
            # A release whose files were deleted under a running Ray cannot be given to another node.
            is_gone = not Release((package,)).find_directory(inventories[witness])
            is_deployed = is_gone or package in record.deployed.get(witness)
            record = replace(record, running=record.deployed if is_deployed else Assignment(identify(package)))
        for node, package in runs.items():
            if package and package not in record.running.get(node) and package in record.deployed.get(node):
                record = record.restart(node, members)
        return record
