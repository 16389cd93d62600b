"""Types of the messages about declared jobs and Serve applications."""

from __future__ import annotations

from typing_extensions import NotRequired, TypedDict  # Before Python 3.12, pydantic needs these to check responses.

from sage_cluster.on_node.protocol.common import FailFastList, NodeSpec, SpecWithTimeout


class ApplyWorkSpec(SpecWithTimeout):
    """A request to run jobs and Serve applications.

    In this request, ``env`` holds their configuration instead of environment variables.

    If ``restores`` is true and the head has a saved configuration, the head runs the saved one instead. A running job
    counts as started only once it has used Ray for ``probation`` seconds. ``pin`` has the paths of the applications'
    release, if they are pinned to one. With ``holds_jobs``, no job is submitted.
    """

    restores: bool
    holds_jobs: NotRequired[bool]
    probation: NotRequired[float]
    pin: NotRequired[list[str]]


class PinApplicationsSpec(NodeSpec):
    """A request to move the declared applications to the release at the paths in ``pin``, or to their nodes' own."""

    pin: list[str]


class PinnedApplications(TypedDict):
    """The declared applications that Serve was told to move."""

    names: FailFastList[str]


class ServeQuerySpec(NodeSpec):
    """A request for Serve's applications. With ``expects_serve``, Serve is asked even if no controller runs."""

    expects_serve: bool


class ServeDeployment(TypedDict):
    """One deployment of a Serve application. ``replicas`` has the ids of those that take requests.

    ``is_failing`` is true when no replica of a new version has started, and Serve has few retries left.
    """

    name: str
    target: int
    replicas: FailFastList[str]
    message: str
    is_failing: bool


class ServeApplication(TypedDict):
    """A Serve application. ``release`` is the one that it is pinned to, or ""."""

    name: str
    state: str
    message: str
    release: str
    deployments: FailFastList[ServeDeployment]


class ServeApplicationList(TypedDict):
    """All Serve applications, and the names of the declared ones. ``problem`` says why Serve did not list them."""

    applications: FailFastList[ServeApplication]
    declared: FailFastList[str]
    problem: NotRequired[str]


class PackageUploadSpec(NodeSpec):
    """A request to upload one chunk of an archive to the head.

    ``size`` is the archive's total size in bytes, and ``offset`` is the chunk's position. ``env`` holds the chunk in
    base64. A request without a chunk only asks whether the upload is complete.
    """

    package: str
    size: int
    offset: int


class PackageUploadResponse(TypedDict):
    """The response to an archive upload, which says whether the head has received the whole archive."""

    is_complete: bool


class WorkStatusRow(TypedDict):
    """The status of one configured job or Serve application.

    ``kind`` is "job" or "application". ``state`` comes from Ray. ``message`` is Ray's explanation of an unhealthy
    state.
    """

    kind: str
    name: str
    state: str
    message: str
    attempts: NotRequired[int]
    last_error: NotRequired[str]
    max_attempts: NotRequired[int]
    release: NotRequired[str]


class JobRetrySpec(NodeSpec):
    """A request to check the configured jobs for failures.

    - ``limits``: the maximum number of retries for each job, keyed by job name.
    - ``reported``: the submission ids of the failed runs that have already been reported.
    - ``retry``: the submission ids of the failed runs to retry now.
    """

    limits: dict[str, int]
    reported: list[str]
    retry: list[str]


class FailedJob(TypedDict):
    """A configured job that has failed.

    ``run`` is the submission id of its latest run, and ``attempt`` is the number of attempts so far. ``is_final`` is
    true if the job has no retries left.
    """

    name: str
    run: str
    attempt: int
    error: str
    is_final: bool
    is_reported: bool


class FailedJobs(TypedDict):
    """The configured jobs whose latest run has failed, and whether all configured jobs have ended."""

    failed: FailFastList[FailedJob]
    have_all_ended: bool


class WorkStatusResponse(TypedDict):
    """The status of all jobs and Serve applications that the configuration declares."""

    work: FailFastList[WorkStatusRow]
