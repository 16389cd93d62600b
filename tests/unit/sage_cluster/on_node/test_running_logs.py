"""The logs of a running Ray are pruned, and those that tell why a node died go last."""

import asyncio
import os
import subprocess
import sys
from types import SimpleNamespace

import pytest

from sage_cluster.on_node.log_files import log_usage, running_logs
from sage_cluster.on_node.log_files.log_usage import get_log_size_warnings
from sage_cluster.on_node.log_files.logs import read_log
from sage_cluster.on_node.log_files.running_logs import prune_running_logs
from sage_cluster.on_node.session import session_files
from sage_cluster.on_node.session.session_files import list_unarchived_log_dirs, remove_sessions, save_logs
from sage_cluster.on_node.watching.causes import diagnose_exit
from tests.support.sessions import OTHER_SESSION, SESSION

MIB = 2**20


@pytest.fixture(autouse=True)
def roomy_disk(monkeypatch):
    for module in (running_logs, session_files):
        monkeypatch.setattr(module, "get_disk_space", lambda _: (10**12, 10**12))
        monkeypatch.setattr(module, "is_disk_filling", lambda _: False)


def write_logs(directory, size_by_name):
    """Write the logs, oldest first."""
    for age, (name, size) in enumerate(size_by_name.items()):
        (path := directory / name).parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(b"line\n" * (size // 5))
        os.utime(path, (age, age))
    return directory


def list_names(directory):
    return sorted(path.name for path in directory.rglob("*") if path.is_file())


@pytest.fixture
def logs(tmp_path):
    return tmp_path / "ray" / SESSION / "logs"


def test_ended_workers_logs_go_oldest_first_and_before_older_output_of_jobs_and_servers(logs):
    names = ["raylet.err", "job-driver-night.log", "old/worker-a.out", "worker-b.out", "worker-c.out"]
    prune_running_logs(str(write_logs(logs, dict.fromkeys(names, 200))), 800)
    assert list_names(logs) == ["job-driver-night.log", "raylet.err", "worker-c.out"]


def test_empty_files_count_so_that_inodes_do_not_run_out(logs):
    prune_running_logs(str(write_logs(logs, {f"worker-{n}x.err": 0 for n in range(1100)})), 1000)
    assert len(list_names(logs)) == 900


def test_files_in_use_links_and_other_files_stay(logs, tmp_path):
    names = ["worker-open.out", f"worker-a-01-{os.getpid()}.out", "worker-new.out", "profile.nsys-rep", "worker-x.out"]
    write_logs(logs, dict.fromkeys(names, 1000))
    (logs / "worker-new.out").touch()
    elsewhere = write_logs(tmp_path / "elsewhere", {"worker-theirs.out": 1000})
    (logs / "directory").symlink_to(elsewhere)
    (logs / "worker-link.out").symlink_to(elsewhere / "worker-theirs.out")
    with (logs / "worker-open.out").open("a"):
        prune_running_logs(str(logs), 100)
    assert [(logs / name).exists() for name in names] == [True, True, True, True, False]
    assert (logs / "worker-link.out").stat().st_size == 1000


def test_a_log_directory_that_is_a_link_is_not_entered(logs, tmp_path):
    elsewhere = write_logs(tmp_path / "elsewhere", {"worker-theirs.out": 1000})
    logs.parent.mkdir(parents=True)
    logs.symlink_to(elsewhere)
    prune_running_logs(str(logs), 100)
    assert list_names(elsewhere) == ["worker-theirs.out"]


def test_a_log_that_only_the_log_monitor_holds_is_freed(logs, tmp_path):
    path = write_logs(logs, {"worker-a.out": 1000}) / "worker-a.out"
    program = "import sys; file = open(sys.argv[2]); print(flush=True); input(); print(len(file.read()))"
    argv = [sys.executable, "-c", program, "/ray/_private/log_monitor.py", path]
    with subprocess.Popen(argv, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as monitor:
        monitor.stdout.readline()
        prune_running_logs(str(logs), 100)
        assert (path.exists(), monitor.communicate("\n")[0]) == (False, "0\n")


@pytest.mark.parametrize(("disk_bytes", "is_freed"), [(10**12, False), (16 * MIB, True)])
def test_an_open_log_loses_its_beginning_only_if_it_endangers_the_disk(logs, monkeypatch, disk_bytes, is_freed):
    monkeypatch.setattr(running_logs, "get_disk_space", lambda _: (disk_bytes, disk_bytes))
    path = write_logs(logs, {"job-driver-a.log": 5 * MIB}) / "job-driver-a.log"
    with path.open("a") as file:
        prune_running_logs(str(logs), 2 * MIB)
        file.write("more\n")
    assert (path.stat().st_size < MIB, b"\0" in path.read_bytes()) == (is_freed, False)
    spec = {"temp_dir": str(logs.parents[1]), "log_dir": "", "log": path.name, "lines": 2}
    assert read_log(spec)["text"] == "line\nmore\n"


def test_status_counts_all_files_once_and_then_reads_the_result(logs, monkeypatch):
    monkeypatch.setattr(log_usage, "MAX_FILES_OF_QUICK_SCAN", 5)
    write_logs(logs, {f"worker-{n}x.out": 100 for n in range(20)})
    assert "in 20 files" in get_log_size_warnings(str(logs), 1500, 0)[0]
    write_logs(logs, {"worker-late.out": 100})
    assert "in 20 files" in get_log_size_warnings(str(logs), 1500, 0)[0]
    prune_running_logs(str(logs), 1500)
    assert not get_log_size_warnings(str(logs), 1500, 0)


def test_logs_that_are_too_many_to_measure_get_a_warning(logs, monkeypatch):
    monkeypatch.setattr(log_usage, "MAX_FILES_OF_QUICK_SCAN", 5)
    monkeypatch.setattr(log_usage, "LOG_SCAN_TIMEOUT_SECONDS", -1)
    assert get_log_size_warnings(str(write_logs(logs, dict.fromkeys("abcdefg", 0))), 10**9, 0)


def test_the_crashes_own_logs_outlast_the_small_logs_of_that_and_later_sessions(tmp_path):
    crashed = {"raylet.out": 200, "gcs_server.out": 200, "job-driver-a.log": 200}
    for session, files in ((SESSION, crashed), (OTHER_SESSION, {})):
        write_logs(tmp_path / "ray" / session / "logs", files | {f"worker-{n}x.out": 50 for n in range(40)})
        remove_sessions(str(tmp_path / "ray"), str(tmp_path / "saved"), 12, {"max_bytes": 1000, "max_days": None})
    assert list_names(tmp_path / "saved" / SESSION) == sorted(crashed)
    assert len(list_names(tmp_path / "saved" / OTHER_SESSION)) == 8


@pytest.mark.parametrize(("count", "is_filling", "waits"), [(5, False, False), (6, False, True), (6, True, False)])
def test_a_repair_leaves_many_logs_to_the_watch_if_there_is_room(logs, tmp_path, monkeypatch, count, is_filling, waits):
    monkeypatch.setattr(session_files, "MAX_LOGS_SAVED_BY_REPAIR", 5)
    monkeypatch.setattr(session_files, "is_disk_filling", lambda _: is_filling)
    write_logs(logs, {f"worker-{n}x.out": 5 for n in range(count)})
    arguments = str(tmp_path / "ray"), str(tmp_path / "saved"), 12, None
    remove_sessions(*arguments, is_repair=True)
    assert bool(list_unarchived_log_dirs(arguments[0])) == waits
    save_logs(*arguments, 10)
    assert len(list_names(tmp_path / "saved")) == count


def test_a_log_is_not_cut_under_a_writer_that_does_not_append(logs, monkeypatch):
    monkeypatch.setattr(running_logs, "is_disk_filling", lambda _: True)
    path = write_logs(logs, {"raylet.out": 5 * MIB}) / "raylet.out"
    with path.open("r+") as file:
        file.seek(0, os.SEEK_END)
        prune_running_logs(str(logs), 2 * MIB)
        file.write("more\n")
    assert b"\0" not in path.read_bytes()


@pytest.mark.slow
@pytest.mark.parametrize("beginning", [":job_id:01000000\n", "\0" * 4 * MIB], ids=["whole", "pruned by 0.5.0"])
def test_ray_s_log_monitor_sends_a_cut_log_s_last_lines_to_its_job_alone(logs, beginning):
    from ray._private.log_monitor import LogMonitor  # noqa: PLC0415 - importing Ray is slow

    (logs / "old").mkdir(parents=True)
    path = logs / f"worker-{'ab' * 28}-01000000-4194400.out"
    path.write_text(beginning + "".join(f"step {number:.<99}\n" for number in range(50_000)))
    os.utime(path, (1, 1))
    prune_running_logs(str(logs), 2 * MIB)
    batches = []
    monitor = LogMonitor("127.0.0.1", str(logs), SimpleNamespace(publish_logs=batches.append), lambda _: False)
    monitor.update_log_filenames()
    monitor.open_closed_files()
    while monitor.check_log_files_and_publish_updates():
        pass
    notice, *lines = (line for batch in batches for line in batch["lines"])
    assert {batch["job"] for batch in batches} == {"01000000"}
    assert ("removed" in notice, {len(line) for line in lines}, lines[-1][:10]) == (True, {104}, "step 49999")


@pytest.mark.slow
@pytest.mark.parametrize("line", ["进度 50 %\n", "进度"], ids=["lines", "one long line"])
def test_ray_s_jobs_api_follows_a_cut_log(logs, line):
    from ray.dashboard.modules.job.utils import file_tail_iterator  # noqa: PLC0415 - importing Ray is slow

    logs.mkdir(parents=True)
    (path := logs / "job-driver-a.log").write_text(line * 900_000 + "done\n", encoding="utf-8")
    os.utime(path, (1, 1))
    prune_running_logs(str(logs), 2 * MIB + 1)

    async def follow():
        text = ""
        async for lines in file_tail_iterator(str(path)):
            if (text := text + "".join(lines or ())).endswith("done\n"):
                break
        return text

    text = asyncio.run(asyncio.wait_for(follow(), 20))
    assert text.splitlines()[1].startswith(("进", "度"))
    assert (len(text) < MIB, "\0" in text) == (True, False)


@pytest.mark.slow
@pytest.mark.parametrize("is_closed", [False, True], ids=["open", "closed by the monitor"])
def test_ray_s_log_monitor_forwards_each_line_of_a_cut_worker_once(logs, monkeypatch, is_closed):
    from ray._private.log_monitor import LogMonitor  # noqa: PLC0415 - importing Ray is slow

    monkeypatch.setattr(running_logs, "is_disk_filling", lambda _: True)
    (logs / "old").mkdir(parents=True)
    path, batches = logs / f"worker-{'ab' * 28}-ffffffff-{os.getpid()}.out", []
    monitor = LogMonitor("127.0.0.1", str(logs), SimpleNamespace(publish_logs=batches.append), lambda _: True)

    def forward():
        batches.clear()
        monitor.update_log_filenames()
        monitor.open_closed_files()
        while monitor.check_log_files_and_publish_updates():
            pass
        return [line for batch in batches for line in batch["lines"] if not line.startswith("[")]

    with path.open("a") as worker:
        print("noise\n" * 1000 + ":job_id:01000000\n:actor_name:Trainer", file=worker, flush=True)
        forward()
        for cut in range(4):  # each time, the log outgrows the position at which it was last cut
            lines = [f"{cut} {number:.<999}" for number in range(3000 + 100 * cut)]
            print(*lines, sep="\n", file=worker, flush=True)
            assert forward() == lines
            assert {(batch["job"], batch["actor_name"], batch["pid"]) for batch in batches} == {
                ("01000000", "Trainer", os.getpid())
            }
            if is_closed:
                monitor._close_all_files()
            prune_running_logs(str(logs), 2 * MIB)
            assert sum(file.stat().st_size for file in logs.glob("worker*")) < MIB
            assert path.with_suffix(".out.0").read_text().endswith(f"{lines[-1]}\n")
            assert forward() == []
    assert path.exists()  # Ray's worker asks for this file's size at each task
    assert len(list_names(logs)) == 4


@pytest.mark.slow
@pytest.mark.parametrize("is_closed", [False, True], ids=["open", "closed by the monitor"])
@pytest.mark.parametrize("server", ["raylet", "gcs_server"])
def test_a_cut_server_s_errors_are_forwarded_once_and_diagnosed(logs, monkeypatch, server, is_closed):
    from ray._private.log_monitor import LogMonitor  # noqa: PLC0415 - importing Ray is slow

    monkeypatch.setattr(running_logs, "is_disk_filling", lambda _: True)
    (logs / "old").mkdir(parents=True)
    batches = []
    monitor = LogMonitor("127.0.0.1", str(logs), SimpleNamespace(publish_logs=batches.append), lambda _: True)

    def forward():
        batches.clear()
        monitor.update_log_filenames()
        monitor.open_closed_files()
        while monitor.check_log_files_and_publish_updates():
            pass
        return [line for batch in batches for line in batch["lines"] if not line.startswith("[")]

    with (logs / f"{server}.err").open("a") as errors:
        for cut in range(3):
            lines = [f"{cut} {number:.<999}" for number in range(3000 - 100 * cut)]
            print(*lines, sep="\n", file=errors, flush=True)
            assert forward() == lines
            assert {batch["pid"] for batch in batches} == {server}
            if is_closed:
                monitor._close_all_files()
            prune_running_logs(str(logs), 2 * MIB)
            assert sum(file.stat().st_size for file in logs.glob(f"{server}*")) < MIB
            assert forward() == []
        print("*** SIGSEGV received", file=errors)
    record = {"node_id": "a", "log_dir": str(logs), "log_name": "raylet.out", "boot_id": "", "init_start": 0}
    cause = diagnose_exit(record, server.removesuffix("_server"))
    assert (cause["cause"], cause["log"]) == ("ray error", f"{server}-cut3-{server}.err")
