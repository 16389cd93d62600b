"""The node's side of a deployment."""
