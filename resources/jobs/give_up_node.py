"""Make Ray mark a running node as DEAD, as after a long silence. Usage: give_up_node.py GCS_ADDRESS NODE"""

import os
import sys

from ray._private.gcs_utils import create_gcs_channel
from ray._raylet import GcsClient
from ray.core.generated import common_pb2, gcs_service_pb2, gcs_service_pb2_grpc

SLOWDOWN = float(os.environ.get("SAGE_SLOWDOWN", "1"))

known = GcsClient(address=sys.argv[1]).get_all_node_info(timeout=10 * SLOWDOWN)
node = next(node_id for node_id, info in known.items() if info.node_name == sys.argv[2] and info.state == 0)
why = common_pb2.NodeDeathInfo(reason="UNEXPECTED_TERMINATION", reason_message="it was given up")
given_up = gcs_service_pb2.UnregisterNodeRequest(node_id=node.binary(), node_death_info=why)
gcs_service_pb2_grpc.NodeInfoGcsServiceStub(create_gcs_channel(sys.argv[1])).UnregisterNode(
    given_up, timeout=10 * SLOWDOWN
)
print("running without it")
