"""Serve a lab's live status page, its JSON data and Ray's dashboard. Only the loopback interface is used."""

from __future__ import annotations

import json
import signal
import socket
import threading
from collections.abc import Callable
from http import HTTPStatus
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any

import click

from sage_cluster import ConfigManager
from sage_cluster.errors import ConfigError
from sage_harness.observers.dashboard import connect_to_dashboard
from sage_lab import Lab, LabError
from sage_results.report.frame import render_template
from sage_test.live.forward import CONNECT_TIMEOUT_SECONDS, PortForwarder
from sage_test.live.own_user import OwnUserServer
from sage_test.live.snapshot import LabStatusCollector

CONTENT_SECURITY_POLICY = (
    "default-src 'none'; style-src 'unsafe-inline'; script-src 'unsafe-inline'; connect-src 'self'; img-src data:"
)

DEFAULT_RAY_DASHBOARD_PORT = 8265
"""Ray's default dashboard port. If this port is in use locally, the dashboard is forwarded from any free port."""


class StatusPageServer(OwnUserServer, ThreadingHTTPServer):
    """An HTTP server for the live status page (``/``) and its data (``/state.json``).

    If ``port`` is 0, a free port is chosen. The property `url` returns the resulting address.
    """

    daemon_threads = True

    def __init__(self, port: int, take_snapshot: Callable[[], dict[str, Any]], dashboard_url: str = "") -> None:
        super().__init__(("127.0.0.1", port), _StatusPageHandler)
        self.take_snapshot = take_snapshot
        self.dashboard = dashboard_url
        self.page_html = render_template("live").encode()

    @property
    def url(self) -> str:
        return f"http://127.0.0.1:{self.server_address[1]}/"

    def is_valid_host_header(self, host: str) -> bool:
        """Return whether a request's Host header names this server.

        This check prevents DNS rebinding: a request that another website's page sends has that website's name in its
        Host header.
        """
        return host in {f"{name}:{self.server_address[1]}" for name in ("127.0.0.1", "localhost")}


class _StatusPageHandler(BaseHTTPRequestHandler):
    server: StatusPageServer

    def do_GET(self) -> None:
        if not self.server.is_valid_host_header(self.headers.get("Host", "")):
            self.send_error(HTTPStatus.FORBIDDEN, "use the address 127.0.0.1")
        elif self.path == "/":
            self._send_body("text/html; charset=utf-8", self.server.page_html)
        elif self.path == "/state.json":
            lab_snapshot = {**self.server.take_snapshot(), "dashboard": self.server.dashboard}
            self._send_body("application/json", json.dumps(lab_snapshot).encode())
        else:
            self.send_error(HTTPStatus.NOT_FOUND)

    def _send_body(self, content_type: str, body: bytes) -> None:
        self.send_response(HTTPStatus.OK)
        self.send_header("Content-Type", content_type)
        self.send_header("Content-Length", str(len(body)))
        self.send_header("Cache-Control", "no-store")
        self.send_header("Content-Security-Policy", CONTENT_SECURITY_POLICY)
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, format: str, *args: object) -> None:
        """Do not log requests."""


def serve_status_page(lab: Lab, port: int) -> None:
    """Serve the lab's live status page on a loopback port until SIGINT or SIGTERM arrives.

    Raises LabError if the port is in use.
    """
    status_collector = LabStatusCollector(lab)
    with _create_dashboard_proxy(lab) as dashboard_proxy:
        try:
            server = StatusPageServer(port, status_collector.take_snapshot, f"http://127.0.0.1:{dashboard_proxy.port}/")
        except OSError as error:
            raise LabError(
                f"port {port} cannot be used: {error.strerror}", where="127.0.0.1", fix="choose another --port"
            ) from error
        with server:
            status_collector.start()
            dashboard_proxy.start()
            for signal_number in (signal.SIGINT, signal.SIGTERM):
                signal.signal(signal_number, lambda *_: threading.Thread(target=server.shutdown).start())
            click.echo(f"watching lab {lab.name}: {server.url}   (Ctrl-C ends)")
            click.echo(f"Ray's dashboard: {server.dashboard}")
            server.serve_forever()
        dashboard_proxy.shutdown()
        status_collector.stop()
    lab.disconnect()


def _create_dashboard_proxy(lab: Lab) -> PortForwarder:
    def open_dashboard_socket() -> socket.socket:
        try:
            connection = connect_to_dashboard(lab, ConfigManager(lab.config_path), CONNECT_TIMEOUT_SECONDS)
        except (ConfigError, LabError) as error:
            raise ConnectionRefusedError(str(error)) from error
        connection.settimeout(None)
        return connection

    try:
        return PortForwarder(DEFAULT_RAY_DASHBOARD_PORT, open_dashboard_socket)
    except OSError:
        return PortForwarder(0, open_dashboard_socket)
