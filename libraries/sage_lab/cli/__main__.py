"""`python -m sage_lab.cli`: the command without its script."""

from sage_lab.cli.main import main

main()
