"""Code shared by the sage-cluster, sage-lab and sage-test commands.

It covers help, `--json`, errors, exit statuses, shell completion, tables and versions.
"""

from sage_cli.command import DISTRIBUTION, CommandLine, json_option, print_json, wants_json
from sage_cli.formats import VERSION
from sage_cli.table import print_table
from sage_cli.verbosity import log_options, quiet_option, wants_quiet

__all__ = [
    "DISTRIBUTION",
    "VERSION",
    "CommandLine",
    "json_option",
    "log_options",
    "print_json",
    "print_table",
    "quiet_option",
    "wants_json",
    "wants_quiet",
]
