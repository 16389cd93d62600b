"""Code that runs on a node to inject and heal faults. Sent through ``Lab.run``; uses only the standard library."""
