"""A Ray Train job without a framework: two workers fit a line, with a checkpoint after each epoch."""

import argparse
import json
import tempfile
import time
from pathlib import Path

import ray
from ray import train
from ray.train.v2.api.data_parallel_trainer import DataParallelTrainer

EPOCHS = 15
EPOCH_SECONDS = 1.0
STATE = "state.json"


def fit_line() -> None:
    """Gradient descent towards the slope 3."""
    state = {"epoch": 0, "slope": 0.0}
    if checkpoint := train.get_checkpoint():
        with checkpoint.as_directory() as directory:
            state = json.loads(Path(directory, STATE).read_text())
        print(f"resumed after epoch {state['epoch']}")
    for epoch in range(state["epoch"] + 1, EPOCHS + 1):
        time.sleep(EPOCH_SECONDS)
        state = {"epoch": epoch, "slope": state["slope"] + 0.5 * (3 - state["slope"])}
        with tempfile.TemporaryDirectory() as directory:
            Path(directory, STATE).write_text(json.dumps(state))
            is_first = train.get_context().get_world_rank() == 0
            train.report(state, checkpoint=train.Checkpoint.from_directory(directory) if is_first else None)
        print(f"finished epoch {epoch}")


parser = argparse.ArgumentParser(description=__doc__)
parser.add_argument("storage", help="a directory that all nodes share")
parser.add_argument("--max-failures", type=int, default=3)
options = parser.parse_args()

ray.init()
result = DataParallelTrainer(
    fit_line,
    scaling_config=train.ScalingConfig(num_workers=2, placement_strategy="SPREAD"),
    run_config=train.RunConfig(
        name="line", storage_path=options.storage, failure_config=train.FailureConfig(max_failures=options.max_failures)
    ),
).fit()
# An attempt that starts before the last checkpoint reports an epoch again.
epochs = [metrics["epoch"] for _, metrics in result.best_checkpoints]
print(f"slope {result.metrics['slope']:.4f} after {len(epochs)} checkpoints of {len(set(epochs))} epochs")
