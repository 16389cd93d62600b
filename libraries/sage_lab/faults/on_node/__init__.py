"""Code that runs on a node to inject and heal faults.

`sage_lab.faults.agent` sends this code to the node, so it may use only the standard library.
"""
