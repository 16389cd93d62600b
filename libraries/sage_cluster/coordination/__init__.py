"""Several controllers on one cluster: the operators' intent and the leases, kept on a few nodes, the witnesses."""
