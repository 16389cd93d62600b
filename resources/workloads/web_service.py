"""HTTP requests to an actor, which is looked up by name each time.

Ray promises: with max_restarts the actor is started again when its process or its node dies. Meanwhile clients get an
error, so what counts is how many requests are answered, and how long the outage lasts.
https://docs.ray.io/en/latest/ray-core/fault_tolerance/actors.html
"""

from __future__ import annotations

import asyncio
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from threading import Thread
from typing import TYPE_CHECKING
from urllib.parse import quote, unquote

import ray
import requests
from executions import COUNTER_ACTOR_OPTIONS, log_execution

if TYPE_CHECKING:
    from driver import Request

EVERY_SECONDS = 0.1
ANSWER_SECONDS = 5.0
NAME = "the web service"


class Square(BaseHTTPRequestHandler):
    """GET /REQUEST/NUMBER gives the square of the number."""

    run = ""

    def do_GET(self) -> None:
        """Answer one request."""
        _, request, number = unquote(self.path).split("/")
        with log_execution(self.run, request):
            answer = str(int(number) ** 2).encode()
            self.send_response(200)
            self.send_header("Content-Length", str(len(answer)))
            self.end_headers()
            self.wfile.write(answer)


@ray.remote(**COUNTER_ACTOR_OPTIONS)
class Service:
    """An actor that runs an HTTP server for its whole lifetime."""

    def __init__(self, run: str) -> None:
        Square.run = run
        self._server = ThreadingHTTPServer((ray.util.get_node_ip_address(), 0), Square)
        Thread(target=self._server.serve_forever, daemon=True).start()

    def address(self) -> str:
        """The server's address."""
        host, port = self._server.server_address[:2]
        return f"http://{host}:{port}"


async def begin(run: str) -> None:
    """Start the service away from the driver's node, so that a fault on its node does not hit the clients."""
    own = ray.get_runtime_context().get_node_id()
    has_others = any(node["Alive"] and node["NodeID"] != own for node in ray.nodes())
    elsewhere = {"ray.io/node-id": f"!{own}"} if has_others else {}
    service = Service.options(name=NAME, lifetime="detached", label_selector=elsewhere).remote(run)
    await service.address.remote()


async def answer(request: Request) -> int:
    """Look the service up by name, and request one square."""
    request.ask(expects=request.number**2, again=False)
    service = await asyncio.to_thread(ray.get_actor, NAME)
    url = f"{await service.address.remote()}/{quote(request.id)}/{request.number}"
    return int((await asyncio.to_thread(requests.get, url, timeout=ANSWER_SECONDS)).text)


async def end(_run: str) -> None:
    """Kill the detached actor, which would outlive its driver."""
    ray.kill(await asyncio.to_thread(ray.get_actor, NAME))
