"""Types of the messages that read logs."""

from __future__ import annotations

from typing_extensions import NotRequired, TypedDict  # Before Python 3.12, pydantic needs these to check responses.

from sage_cluster.on_node.protocol.common import FailFastList, NodeSpec, SpecWithTimeout


class LogSpec(NodeSpec):
    """A request for the last lines of a log. If ``containing`` is set, only lines with that text are returned.

    ``previous`` asks for the last run of Ray that has ended.
    """

    log: str
    lines: int
    containing: NotRequired[str]
    previous: NotRequired[bool]


class JobOutputSpec(NodeSpec):
    """A request for the saved output of a job. ``job`` is a submission id, or the name of a declared job."""

    job: str


class JobOutputResponse(TypedDict):
    """The end of a job's output, and whether that is all of it. ``path`` is empty if the node has no such output."""

    path: str
    text: str
    is_whole: bool


class LogTailResponse(TypedDict):
    """The last lines of a log file, together with its path and size.

    The final line may be incomplete. ``files`` lists the names of all available logs. ``latest`` is this log's path
    through the ``session_latest`` symlink, so it stays valid after Ray restarts.
    """

    path: str
    latest: str
    text: str
    size: int
    files: FailFastList[str]


class FinishedJobSpec(SpecWithTimeout):
    """A request to keep the files that jobs wrote in the upload whose directory is named ``package``.

    The job was submitted ``job_seconds`` ago.
    """

    package: str
    job_seconds: float
