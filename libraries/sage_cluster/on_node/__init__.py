"""Code that runs on nodes. It is sent over SSH and uses only the standard library, so nothing is installed."""
