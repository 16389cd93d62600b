"""Deploy a Ray Serve application, and print each change of its status as a line of JSON.

Usage: sage_serve_driver.py [SCRIPT ARGUMENT... | IMPORT_PATH | --watch | --reusable]

Without arguments, the config in SAGE_SERVE_CONFIG is deployed. This driver also watches its own directory for two
control files. If ``enough`` appears, it shuts Serve down. If ``upgrade.json`` appears, it deploys the config in that
file. With ``--watch``, nothing is deployed: the driver follows an application that has outlived an earlier driver.

``--reusable`` deploys the config on a Serve that later applications can use. If ``keep-serve`` appears before
``enough``, only the applications are deleted.
"""

from __future__ import annotations

import contextlib
import importlib
import json
import math
import os
import runpy
import sys
import threading
import time
import traceback
from collections import Counter
from functools import partial
from pathlib import Path
from typing import Any, TextIO

STATUS_POLL_INTERVAL_SECONDS = 0.5 * float(os.environ.get("SAGE_SLOWDOWN", "1"))
WAIT_FOR_NEXT_DEPLOY_SECONDS = 3.0
"""How long to wait for another ``serve.run`` call before assuming that a script has finished deploying."""
DRIVER_DIRECTORY = Path(__file__).absolute().parent
ADVISED_SETTINGS = ("max_replicas_per_node", "health_check_period_s", "health_check_timeout_s")
ALL_ADDRESSES = "0.0.0.0"  # noqa: S104 - inside a lab, or at the service's own request
OPEN_NETWORK_VARIABLE = "_SAGE_OPEN_NETWORK"
"""Set on existing machines, whose network is not isolated."""
OPEN_PROXIES_REFUSAL = (
    "on existing machines, the test would open the service to their whole network; use a lab that is isolated, "
    f"or allow that with the host {ALL_ADDRESSES} in the http_options of a Serve config or of serve.start"
)
SERVE_KEPT_STATUS = 75
"""The exit status that says that Serve still runs, and has no application."""


def extract_serve_status(details: dict[str, Any]) -> dict[str, Any]:
    """Extract the status of each application and deployment from Serve's instance details.

    Every status has a state and a message. A deployment's status also counts its replicas by state.
    """
    return {
        name: {
            "state": application["status"],
            "message": application["message"],
            "deployments": {
                name: {
                    "state": deployment["status"],
                    "message": deployment["message"],
                    "replicas": Counter(replica["state"] for replica in deployment["replicas"]),
                    "min_replicas": (deployment["deployment_config"].get("autoscaling_config") or {}).get(
                        "min_replicas"
                    ),
                    **{key: value for key, value in deployment["deployment_config"].items() if key in ADVISED_SETTINGS},
                }
                for name, deployment in application["deployments"].items()
            },
        }
        for name, application in details["applications"].items()
    }


class ServeRunner:
    """Runs a Serve application, and makes it reachable from other machines.

    The application stays up even if the user's script exits or calls ``serve.shutdown``.
    """

    def __init__(self) -> None:
        self.ready_at = math.inf
        self._serve: Any = importlib.import_module("ray.serve")
        self._original_serve_start, self._original_serve_shutdown = self._serve.start, self._serve.shutdown
        self._is_started = False
        self._upgrade_status: dict[str, Any] = {}

    def deploy_from_config(self, config_text: str) -> None:
        (DRIVER_DIRECTORY / "serve.json").write_text(config_text, encoding="utf-8")
        del os.environ["RAY_JOB_CONFIG_JSON_ENV_VAR"]  # each application has its own runtime environment
        serve_scripts = importlib.import_module("ray.serve.scripts")
        serve_scripts.cli(["run", "--non-blocking", str(DRIVER_DIRECTORY / "serve.json")], standalone_mode=False)

    def connect(self) -> None:
        del os.environ["RAY_JOB_CONFIG_JSON_ENV_VAR"]
        importlib.import_module("ray").init(namespace="serve")

    def run_module(self, import_path: str) -> None:
        self._patch_serve_api()
        module, _, name = import_path.replace(":", ".").rpartition(".")
        target = getattr(importlib.import_module(module), name)
        self._serve.run(target if isinstance(target, self._serve.Application) else target({}))

    def run_script(self, argv: list[str]) -> None:
        self._patch_serve_api()
        sys.argv, sys.path[0] = argv, str(Path(argv[0]).absolute().parent)
        with contextlib.suppress(SystemExit, EOFError):  # a script that waits with input() gets EOFError
            runpy.run_path(argv[0], run_name="__main__")
        if self.ready_at == math.inf:
            sys.exit(f"{argv[0]} ended without a successful serve.run")

    def report_status_changes(self, event_stream: TextIO) -> None:
        """Write each status change to ``event_stream``. Exit the process when a file named ``enough`` appears."""
        last_status = None
        try:
            while not (DRIVER_DIRECTORY / "enough").exists():
                self._upgrade_if_requested()
                if time.monotonic() >= self.ready_at and (status := self._query_status()) != last_status:
                    with contextlib.suppress(OSError):  # on a full disk, the next round tries again
                        event_stream.write(
                            json.dumps({"monotonic": time.monotonic(), "event": "status", **status}) + "\n"
                        )
                        last_status = status
                self._await_next_poll(has_reported=last_status is not None)
        finally:
            self.shut_down_and_exit()

    def _await_next_poll(self, *, has_reported: bool) -> None:
        """Wait for one poll interval, or less if the first status or the shutdown is due."""
        for _ in range(10):
            time.sleep(STATUS_POLL_INTERVAL_SECONDS / 10)
            if (DRIVER_DIRECTORY / "enough").exists() or (not has_reported and time.monotonic() >= self.ready_at):
                return

    def shut_down_and_exit(self) -> None:
        status = 0
        try:
            if sys.exc_info()[0]:
                traceback.print_exc()
            if (DRIVER_DIRECTORY / "keep-serve").exists() and self.ready_at < math.inf:
                self._delete_applications()
                status = SERVE_KEPT_STATUS
            elif importlib.import_module("ray").is_initialized():
                self._original_serve_shutdown()
        finally:
            sys.stderr.flush()
            os._exit(status)  # the script may never return

    def _delete_applications(self) -> None:
        """Empty Serve, including its stored config. The caller of this driver limits the wait.

        The replicas are killed, because each would wait two seconds for further requests.
        """
        client = self._serve.context._get_global_client()
        replica_names = [  # an application that is being deleted lists no replicas
            replica.get("actor_name")
            for application in client.get_serve_details()["applications"].values()
            for deployment in application["deployments"].values()
            for replica in deployment["replicas"]
        ]
        client.deploy_apps(importlib.import_module("ray.serve.schema").ServeDeploySchema(applications=[]))
        client.delete_all_apps(blocking=False)
        ray = importlib.import_module("ray")
        for name in filter(None, replica_names):
            with contextlib.suppress(ValueError):  # it has ended
                ray.kill(ray.get_actor(name, namespace="serve"))
        while client.get_serve_details()["applications"]:
            time.sleep(STATUS_POLL_INTERVAL_SECONDS / 5)

    def _upgrade_if_requested(self) -> None:
        """Deploy the config in ``upgrade.json`` if that file has appeared.

        This has the same effect as ``serve deploy``, but does not need the dashboard.
        """
        upgrade_config_path = DRIVER_DIRECTORY / "upgrade.json"
        if self._upgrade_status or not upgrade_config_path.exists():
            return
        self._upgrade_status = {"upgraded": True}
        try:
            config = importlib.import_module("ray.serve.schema").ServeDeploySchema(
                **json.loads(upgrade_config_path.read_bytes())
            )
            self._serve.context._get_global_client().deploy_apps(config)
        except Exception as error:  # noqa: BLE001 - the test reports the error, and the old version keeps running
            self._upgrade_status["refusal"] = str(error)

    def _query_status(self) -> dict[str, Any]:
        # serve.status() lacks the port and the autoscaling config.
        details = self._serve.context._get_global_client().get_serve_details()
        return {
            "status": extract_serve_status(details),
            "port": (details.get("http_options") or {}).get("port"),
            **self._upgrade_status,
        }

    def _patch_serve_api(self) -> None:
        self._serve.start = self._start_serve_on_all_interfaces
        for name in ("run", "run_many"):
            if hasattr(self._serve, name):
                setattr(self._serve, name, partial(self._call_serve_run_without_blocking, getattr(self._serve, name)))
        for module, name in ((self._serve, "shutdown"), (self._serve, "delete"), (sys.modules["ray"], "shutdown")):
            setattr(module, name, partial(self._call_unless_app_is_deployed, getattr(module, name)))

    def _call_unless_app_is_deployed(self, function: Any, *arguments: object, **options: object) -> None:  # noqa: ANN401
        if self.ready_at == math.inf:
            function(*arguments, **options)

    def _start_serve_on_all_interfaces(
        self,
        proxy_location: object = None,
        http_options: Any = None,  # noqa: ANN401
        **options: object,
    ) -> None:
        is_open = self._is_started or dict(http_options or {}).get("host") == ALL_ADDRESSES
        if os.environ.get(OPEN_NETWORK_VARIABLE) and not is_open:
            raise ValueError(OPEN_PROXIES_REFUSAL)
        self._is_started = True
        http_options = {**dict(http_options or {}), "host": ALL_ADDRESSES}
        self._original_serve_start(proxy_location=proxy_location, http_options=http_options, **options)

    def _call_serve_run_without_blocking(self, original_run: Any, *arguments: object, **options: object) -> object:  # noqa: ANN401
        if not self._is_started:
            self._start_serve_on_all_interfaces("EveryNode")
        self.ready_at = math.inf
        options.pop("blocking", None)
        handle = original_run(*(False if argument is True else argument for argument in arguments), **options)
        self.ready_at = time.monotonic() + WAIT_FOR_NEXT_DEPLOY_SECONDS
        return handle


def main(argv: list[str]) -> None:
    config = os.environ.pop("SAGE_SERVE_CONFIG")
    event_stream = os.fdopen(os.dup(1), "w", buffering=1)
    os.dup2(2, 1)  # Ray prints the output of replicas here
    runner = ServeRunner()
    status_thread = threading.Thread(target=runner.report_status_changes, args=(event_stream,), daemon=True)
    status_thread.start()
    try:
        if not argv:
            runner.deploy_from_config(config)
        elif argv == ["--reusable"]:
            os.chdir(DRIVER_DIRECTORY)  # Ray puts this directory on the path of all of Serve's future replicas
            runner.deploy_from_config(config)
        elif argv == ["--watch"]:
            runner.connect()
        elif argv[0].endswith(".py"):
            runner.run_script(argv)
        else:
            runner.run_module(argv[0])
        runner.ready_at = 0.0
        status_thread.join()
    finally:
        runner.shut_down_and_exit()


if __name__ == "__main__":
    main(sys.argv[1:])
