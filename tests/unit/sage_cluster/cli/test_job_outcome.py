"""The exit status of `submit` and `job`, against a server that answers as Ray's Jobs API does."""

import asyncio
import threading
from contextlib import nullcontext
from types import SimpleNamespace

import pytest
from aiohttp import web

from sage_cluster.cli import job_client, job_outcome
from tests.support.cluster_command import call, unreachable_cluster

SUBMITTED = "Job 'train' submitted successfully\n"
SUBMIT = ("submit", "--no-upload", "--submission-id", "train", "--", "x")


@pytest.fixture
def ray(tmp_path, monkeypatch):
    """Each stream sends its lines, leaves the job in a state, and ends as said. The state "down" is a lost head."""
    ray = SimpleNamespace(state=None, streams=[], submit_status=0, submitted_state="RUNNING", metadata={}, log=b"")

    async def describe(_):
        status = {None: 404, "down": 502}.get(ray.state, 200)
        job = {"submission_id": "train", "status": ray.state, "message": "why", "metadata": ray.metadata}
        return web.json_response({**job, "driver_node_id": "a"}, status=status)

    async def read_file(_):
        return web.Response(body=ray.log)

    async def tail(request):
        lines, ray.state, end = ray.streams.pop(0)
        socket = web.WebSocketResponse()
        await socket.prepare(request)
        for line in lines:
            await socket.send_str(line)
        if end == "cut":
            request.transport.close()
        elif end == "silent":
            await socket.receive()
        return socket

    async def submit(request):
        if not ray.state:
            ray.state, ray.metadata = ray.submitted_state, ray.metadata or (await request.json())["metadata"]
        return web.Response(status=500 if ray.submit_status else 200)

    async def stop(_):
        ray.state = "STOPPED"
        return web.Response()

    application = web.Application()
    application.add_routes([web.get("/api/jobs/train", describe), web.get("/api/jobs/train/logs/tail", tail)])
    application.add_routes([web.get("/api/v0/logs/file", read_file)])
    application.add_routes([web.post("/api/jobs/", submit), web.post("/api/jobs/train/stop", stop)])
    loop, runner = asyncio.new_event_loop(), web.AppRunner(application)
    loop.run_until_complete(runner.setup())
    loop.run_until_complete(web.TCPSite(runner, "127.0.0.1", 0).start())
    (thread := threading.Thread(target=loop.run_forever)).start()
    client = job_client.JobClient(runner.addresses[0][1], 5, "")
    monkeypatch.setenv("SAGE_CONFIG", str(unreachable_cluster(tmp_path)))
    monkeypatch.setattr(job_client, "open_job_client", lambda _: nullcontext(client))
    for name, seconds in {"POLL_SECONDS": 0.01, "RECONNECT_SECONDS": 0.05, "REQUEST_TIMEOUT_SECONDS": 1}.items():
        monkeypatch.setattr(job_outcome, name, seconds)
    yield ray
    loop.call_soon_threadsafe(loop.stop)
    thread.join()
    loop.run_until_complete(runner.cleanup())
    loop.close()


@pytest.mark.parametrize(("state", "status"), [("SUCCEEDED", 0), ("FAILED", 1), ("STOPPED", 4), ("down", 3), (None, 3)])
def test_the_outcome_is_the_exit_status(ray, state, status):
    ray.streams = [(["epoch 1\n"], state, "closed")]
    result = call(*SUBMIT)
    assert (result.exit_code, "train" in result.output) == (status, True)
    assert call("job", "status", "--wait", "train").exit_code == status


@pytest.mark.parametrize("first", [(["1\n2"], "RUNNING", "cut"), (["1\n"], "SUCCEEDED", "silent")])
def test_a_broken_stream_is_followed_on_without_repeating_output(ray, first):
    ray.streams = [first, (["1", "\n2\n3", "\n"], "SUCCEEDED", "closed")]
    result = call(*SUBMIT)
    assert (result.exit_code, result.stdout) == (0, f"{SUBMITTED}1\n2\n3\nJob 'train' succeeded\n")


def test_following_the_output_of_a_failed_job_succeeds_and_admits_a_gap(ray):
    ray.state, ray.streams = "FAILED", [([], "FAILED", "cut")]
    result = call("job", "logs", "--follow", "train")
    assert (result.exit_code, "may be missing" in result.stderr) == (0, True)


@pytest.mark.parametrize(
    ("before", "after", "options", "status"),
    [
        (None, "RUNNING", (), 0),
        (None, "RUNNING", ("--no-wait",), 0),
        (None, "down", (), 3),
        (None, None, (), 1),
        ("SUCCEEDED", None, (), 1),
    ],
    ids=["answer lost", "answer lost without waiting", "head lost", "refused", "id of an earlier job"],
)
def test_a_failed_submission(ray, before, after, options, status):
    ray.state, ray.submitted_state, ray.submit_status = before, after, 1
    ray.streams = [([], "SUCCEEDED", "closed")]
    assert call(SUBMIT[0], *options, *SUBMIT[1:]).exit_code == status


def test_the_job_of_a_simultaneous_submission_is_not_taken_for_ones_own(ray):
    ray.metadata, ray.submit_status = {job_outcome.SUBMISSION_MARKER_KEY: "another"}, 1
    assert call(*SUBMIT).exit_code == 1


def test_output_after_a_byte_that_ray_cannot_decode_is_printed(ray):
    ray.streams, ray.log = [(["1\n"], "SUCCEEDED", "closed")], b"1\r\n\x80\n2\n"
    assert call(*SUBMIT).stdout == f"{SUBMITTED}1\n\ufffd\n2\nJob 'train' succeeded\n"
    ray.submit_status = 1
    result = call("job", "logs", "train")
    assert (result.exit_code, result.stdout) == (0, "1\n\ufffd\n2\n")


@pytest.mark.parametrize("line", ["ValueError: Failed to merge the Job's runtime env {}", "KeyError: 1"])
def test_a_script_with_its_own_working_dir_is_told_the_option(ray, line):
    ray.streams = [([line], "FAILED", "closed")]
    assert ("--no-upload" in call(*SUBMIT).stderr) == ("merge" in line)


def test_stopping_a_pending_job_says_why_it_waits(ray):
    ray.state = "PENDING"
    result = call("job", "stop", "train")
    assert "once it has got its resources" in result.stderr
    assert (result.exit_code, result.stdout) == (0, "Job 'train' was stopped\n")


@pytest.mark.parametrize(
    ("state", "text"),
    [
        ("RUNNING", "Status for job 'train': RUNNING\nStatus message: why\n"),
        ("FAILED", "Job 'train' failed\nStatus message: why\n"),
        ("SUCCEEDED", "Job 'train' succeeded\n"),
    ],
)
def test_a_status_has_rays_words_and_succeeds_in_any_state(ray, state, text):
    ray.state = state
    result = call("job", "status", "train")
    assert (result.exit_code, result.stdout) == (0, text)


def test_of_rays_traceback_only_the_error_is_shown():
    text = "note\nTraceback (most recent call last):\n  File\nRuntimeError: 500\n  File\nValueError: it exists.\n.\n"
    assert "".join(job_client._shorten_traceback(text.splitlines(keepends=True))) == "note\nValueError: it exists\n"
