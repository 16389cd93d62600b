"""A Ray Tune job with three trials, which save a checkpoint after every step."""

import argparse
import tempfile
import time
from pathlib import Path

import ray
from ray import tune

STEPS = 12
STEP_SECONDS = 1.0


def trial(config: dict[str, int]) -> None:
    done = 0
    if checkpoint := tune.get_checkpoint():
        with checkpoint.as_directory() as directory:
            done = int(Path(directory, "step").read_text())
    for step in range(done + 1, STEPS + 1):
        time.sleep(STEP_SECONDS)
        with tempfile.TemporaryDirectory() as directory:
            Path(directory, "step").write_text(str(step))
            metrics = {"step": step, "score": step * config["rate"]}
            tune.report(metrics, checkpoint=tune.Checkpoint.from_directory(directory))


parser = argparse.ArgumentParser(description=__doc__)
parser.add_argument("storage", help="a directory that all nodes share")
# Tune retries at once, also on the node whose disk is full, so an outage uses up about one failure per second.
parser.add_argument("--max-failures", type=int, default=20)
options = parser.parse_args()

ray.init()
results = tune.Tuner(
    trial,
    param_space={"rate": tune.grid_search([1, 2, 3])},
    run_config=tune.RunConfig(
        storage_path=options.storage, failure_config=tune.FailureConfig(max_failures=options.max_failures), verbose=0
    ),
).fit()
finished = [result.metrics["score"] for result in results if (result.metrics or {}).get("step") == STEPS]
print(f"{len(finished)} of {len(results)} trials finished, best score {max(finished, default=0)}")
