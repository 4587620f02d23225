"""Chooses the device of a task that trains, evaluates or merges. Everything that its method gets is then there.

A small adapter gains from a GPU only if several simulated owners share a task (`rounds.clients_per_task`). If the
owners of a task have different models, as with `fedmd`, the report names the device of the first one.
"""

import torch

from quorate.compute import device
from quorate.infra.settings import forces_cpu
from quorate.learning.method import Method
from quorate.schemas.errors import ConfigError
from quorate.schemas.experiment import Experiment

WORTHWHILE = 4 * 1024 * 1024
"""Bytes of parameters, trained together, from which a GPU is faster: those of two clients with FedCLIP's gate for
features of 512 numbers.

On an H100, 64 such clients took 24 ms together, and on one thread of the CPU 20 ms each (benchmarks/results/gpu.json).
Two take no longer than 64 on the GPU, so they are faster there. One client alone was not measured.
"""


def check(experiment: Experiment) -> None:
    """Raise ConfigError if the experiment needs a GPU and this process has none."""
    if experiment.device != "cuda":
        return
    found, problem = device.tested()
    if found.type == "cuda":
        return
    cause = f"there is none here: {problem.why}" if problem else "there is none here"
    hint = "use device: auto, or a worker with a CUDA GPU"
    if forces_cpu() and not problem:
        cause, hint = "QUORATE_DEVICE is cpu", "use device: auto, or unset that variable"
    raise ConfigError(f"the experiment trains on a GPU (device: cuda), but {cause}", hint=hint)


def choose(experiment: Experiment, method: Method, parameters: int, towers: torch.device) -> torch.device:
    """Where to train `parameters` bytes at the same time, by the experiment's `device`. towers: where the backbone is.

    With `auto`, models that pass through a tower train where it is, and others on a CUDA GPU if there are at least
    WORTHWHILE bytes. Methods from outside of Quorate may create tensors of their own, so they stay on the CPU.
    """
    if experiment.device == "cuda":
        return torch.device("cuda")
    if experiment.device == "cpu" or ":" in experiment.method.name:
        return device.CPU
    through_tower = method.learns_words or not method.traits.cached
    best = towers if through_tower else device.tested()[0]
    return best if best.type == "cuda" and (through_tower or parameters >= WORTHWHILE) else device.CPU
