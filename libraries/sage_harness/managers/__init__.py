"""The cluster managers under test: sage_cluster, a module with the same API, or any command-line tool."""
