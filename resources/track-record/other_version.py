"""Run `ray start` with a Ray that reports a different version."""

import sys

import ray

ray.__version__ = "0.0.1"

from ray.scripts.scripts import main  # noqa: E402 - it reads the version

sys.argv = ["ray", "start", "--address=head:6379", "--num-cpus=1", "--disable-usage-stats"]
main()
