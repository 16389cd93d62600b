"""A GCS's table of nodes on loopback: a server of the grpc library with Ray's own message types."""

from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from types import SimpleNamespace

import grpc
from ray.core.generated import autoscaler_pb2, autoscaler_pb2_grpc, gcs_service_pb2, gcs_service_pb2_grpc


@contextmanager
def serving_gcs():
    """Yield the server's ``port``, its settings, and the requests that it received (``unregistered``, ``drained``)."""
    state = SimpleNamespace(
        reply=gcs_service_pb2.GetAllNodeInfoReply(), authorization=None, accepts_drain=True, unregistered=[], drained=[]
    )

    state.draining = gcs_service_pb2.GetDrainingNodesReply()

    def require_token(context):
        if dict(context.invocation_metadata()).get("authorization") != state.authorization:
            context.abort(grpc.StatusCode.UNAUTHENTICATED, "wrong token")

    class Nodes(gcs_service_pb2_grpc.NodeInfoGcsServiceServicer):
        def GetAllNodeInfo(self, request, context):  # noqa: N802
            require_token(context)
            return state.reply

        def UnregisterNode(self, request, context):  # noqa: N802
            state.unregistered.append(request)
            return gcs_service_pb2.UnregisterNodeReply()

    class Resources(gcs_service_pb2_grpc.NodeResourceInfoGcsServiceServicer):
        def GetDrainingNodes(self, request, context):  # noqa: N802
            return state.draining

    class Autoscaler(autoscaler_pb2_grpc.AutoscalerStateServiceServicer):
        def DrainNode(self, request, context):  # noqa: N802
            require_token(context)
            state.drained.append(request)
            return autoscaler_pb2.DrainNodeReply(is_accepted=state.accepts_drain)

    with ThreadPoolExecutor(1) as executor:
        server = grpc.server(executor)
        gcs_service_pb2_grpc.add_NodeInfoGcsServiceServicer_to_server(Nodes(), server)
        gcs_service_pb2_grpc.add_NodeResourceInfoGcsServiceServicer_to_server(Resources(), server)
        autoscaler_pb2_grpc.add_AutoscalerStateServiceServicer_to_server(Autoscaler(), server)
        state.port = server.add_insecure_port("127.0.0.1:0")
        server.start()
        try:
            yield state
        finally:
            server.stop(None).wait()
