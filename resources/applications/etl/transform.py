"""The transformation of the job."""

import time

import numpy as np

SECONDS_PER_ROW = 0.01
"""Stands for real computation, without taking the CPU from the other nodes of a lab."""


def square(batch: dict[str, np.ndarray]) -> dict[str, np.ndarray]:
    time.sleep(SECONDS_PER_ROW * len(batch["id"]))
    return {**batch, "square": batch["id"] ** 2}
