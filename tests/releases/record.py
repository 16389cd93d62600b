"""Takes a lab back to the state in which an earlier release would find it."""

from sage_cluster.state.paths import StatePaths


def forget_record(lab, config):
    """Before an upgrade, neither the nodes nor the controller have anything that today's code has recorded."""
    StatePaths.for_config(config.path).definition.unlink(missing_ok=True)
    for node in lab.nodes:
        lab.run(node.name, ["sh", "-c", "rm -rf ~/.sage/state/*-cluster-*"], user="sage")
