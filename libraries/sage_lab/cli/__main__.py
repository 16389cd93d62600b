"""Entry point for `python -m sage_lab.cli`."""

from sage_lab.cli.main import main

main()
