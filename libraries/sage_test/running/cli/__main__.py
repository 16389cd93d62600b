"""`python -m sage_test.running.cli`: the command without its script."""

from sage_test.running.cli import main

main(prog_name="sage-test")
