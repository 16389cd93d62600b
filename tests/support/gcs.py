"""A GCS's table of nodes on loopback: a server of the grpc library with Ray's own message types."""

from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from types import SimpleNamespace

import grpc
from ray.core.generated import gcs_service_pb2, gcs_service_pb2_grpc


@contextmanager
def serving_gcs():
    """Yields its ``port``, the ``reply`` to give, the ``authorization`` to demand, and who was ``unregistered``."""
    state = SimpleNamespace(reply=gcs_service_pb2.GetAllNodeInfoReply(), unregistered=[], authorization=None)

    class Nodes(gcs_service_pb2_grpc.NodeInfoGcsServiceServicer):
        def GetAllNodeInfo(self, request, context):  # noqa: N802
            if dict(context.invocation_metadata()).get("authorization") != state.authorization:
                context.abort(grpc.StatusCode.UNAUTHENTICATED, "wrong token")
            return state.reply

        def UnregisterNode(self, request, context):  # noqa: N802
            state.unregistered.append(request)
            return gcs_service_pb2.UnregisterNodeReply()

    with ThreadPoolExecutor(1) as executor:
        server = grpc.server(executor)
        gcs_service_pb2_grpc.add_NodeInfoGcsServiceServicer_to_server(Nodes(), server)
        state.port = server.add_insecure_port("127.0.0.1:0")
        server.start()
        try:
            yield state
        finally:
            server.stop(None).wait()
