"""Runs Python functions on a node on which nothing is installed, for the managers and for the lab.

The command line has only `loader.py`. Code and requests follow on standard input, which has no size limit and which
other users cannot read; `packer.py` writes them. The loader runs one function. If that is the one of `server.py`, the
program stays and runs each further request in a fork; `program.py` is the controller's end of that.
"""
