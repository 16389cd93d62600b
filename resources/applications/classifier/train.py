"""Data-parallel PyTorch training on Ray Train: two workers teach a small network to tell two spirals apart.

Each checkpoint has the optimiser's state, and each epoch its own seed, so a resumed run ends with the same weights.
"""

import argparse
import hashlib
import tempfile
from pathlib import Path

import torch
from ray import train
from ray.train.torch import TorchConfig, TorchTrainer
from torch import nn
from torch.utils.data import DataLoader, DistributedSampler, TensorDataset

EPOCHS = 12
POINTS = 8192
STATE = "state.pt"


def spirals() -> TensorDataset:
    labels, radii = torch.arange(POINTS) % 2, torch.linspace(0.1, 1, POINTS)
    angles = 9 * radii + torch.pi * labels
    return TensorDataset(torch.stack([radii * angles.cos(), radii * angles.sin()], dim=1), labels)


def new_network() -> nn.Module:
    torch.manual_seed(0)
    return nn.Sequential(nn.Linear(2, 64), nn.ReLU(), nn.Linear(64, 64), nn.ReLU(), nn.Linear(64, 2))


def load(checkpoint: train.Checkpoint) -> dict:
    with checkpoint.as_directory() as directory:
        return torch.load(Path(directory, STATE))


def fit() -> None:
    network, data, done = new_network(), spirals(), 0
    optimiser = torch.optim.Adam(network.parameters())
    if checkpoint := train.get_checkpoint():
        state = load(checkpoint)
        network.load_state_dict(state["network"])
        optimiser.load_state_dict(state["optimiser"])
        done = state["epoch"]
        print(f"resumed after epoch {done}")
    model, sampler = train.torch.prepare_model(network), DistributedSampler(data)
    for epoch in range(done + 1, EPOCHS + 1):
        sampler.set_epoch(epoch)
        for points, labels in DataLoader(data, batch_size=32, sampler=sampler):
            optimiser.zero_grad()
            nn.functional.cross_entropy(model(points), labels).backward()
            optimiser.step()
        with tempfile.TemporaryDirectory() as directory:
            state = {"epoch": epoch, "network": network.state_dict(), "optimiser": optimiser.state_dict()}
            torch.save(state, Path(directory, STATE))
            is_first = train.get_context().get_world_rank() == 0
            train.report({"epoch": epoch}, checkpoint=train.Checkpoint.from_directory(directory) if is_first else None)
        print(f"finished epoch {epoch}")


parser = argparse.ArgumentParser(description=__doc__)
parser.add_argument("storage", help="a directory that all nodes share")
parser.add_argument("--max-failures", type=int, default=5)
options = parser.parse_args()

result = TorchTrainer(
    fit,
    # By default, a worker waits 30 minutes for a peer that has become silent.
    torch_config=TorchConfig(backend="gloo", timeout_s=30),
    scaling_config=train.ScalingConfig(num_workers=2, placement_strategy="STRICT_SPREAD"),
    run_config=train.RunConfig(
        name="spirals",
        storage_path=options.storage,
        failure_config=train.FailureConfig(max_failures=options.max_failures),
    ),
).fit()

trained, (points, labels) = new_network(), spirals().tensors
trained.load_state_dict(load(result.checkpoint)["network"])
weights = nn.utils.parameters_to_vector(trained.parameters()).detach().numpy().tobytes()
Path(options.storage, "weights.txt").write_text(f"{hashlib.sha256(weights).hexdigest()}\n")
accuracy = (trained(points).argmax(dim=1) == labels).float().mean()
print(f"accuracy {accuracy:.1f} after {len(result.best_checkpoints)} checkpoints")
