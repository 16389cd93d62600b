"""Asks each of Ray's ports, given as ADDRESS:PORT, for something harmless without a token; prints a line for each.

A port has "refused" or "served" the request, offers only "metrics", is "closed" from here, or is "unknown".
"""

import sys
from concurrent.futures import ThreadPoolExecutor
from http import HTTPStatus
from http.client import HTTPConnection, HTTPException

import grpc

SECONDS = 20
CALLS = (
    "NodeInfoGcsService/GetAllNodeInfo",
    "NodeManagerService/GetSystemConfig",
    "ObjectManagerService/Pull",
    "CoreWorkerService/GetCoreWorkerStats",
    "ReporterService/HealthCheck",
    "RayletDriver/ClusterInfo",
)
REQUESTS = (("GET", "/api/jobs/"), ("GET", "/api/job_agent/jobs/none/logs"), ("POST", "/get_runtime_envs_info"))


def by_grpc(place: str) -> str:
    with grpc.insecure_channel(place, [("grpc.enable_http_proxy", 0)]) as channel:
        for call in CALLS:
            try:
                channel.unary_unary(f"/ray.rpc.{call}")(b"", timeout=SECONDS)
            except grpc.RpcError as error:
                if error.code() is grpc.StatusCode.UNAVAILABLE:
                    return ""
                if error.code() is grpc.StatusCode.UNIMPLEMENTED:
                    continue
                return f"{'refused' if error.code() is grpc.StatusCode.UNAUTHENTICATED else 'served'} {call}"
            return f"served {call}"
    return "unknown"


def by_http(place: str) -> str:
    for method, path in REQUESTS:
        connection = HTTPConnection(place, timeout=SECONDS)
        try:
            connection.request(method, path, b"", {"User-Agent": "stranger"})
            response = connection.getresponse()
        except ConnectionRefusedError:
            return "closed"
        except (OSError, HTTPException):
            return "unknown"
        finally:
            connection.close()
        if response.status in (HTTPStatus.UNAUTHORIZED, HTTPStatus.FORBIDDEN):
            return f"refused {path}"
        if "version=0.0.4" in response.getheader("Content-Type", ""):  # Prometheus's text format
            return "metrics"
        if response.status not in (HTTPStatus.NOT_FOUND, HTTPStatus.METHOD_NOT_ALLOWED):
            return f"served {path}"
    return "unknown"


if __name__ == "__main__":
    with ThreadPoolExecutor() as executor:
        answers = executor.map(lambda place: by_grpc(place) or by_http(place), sys.argv[1:])
        sys.stdout.writelines(f"{place} {answer}\n" for place, answer in zip(sys.argv[1:], answers, strict=True))
