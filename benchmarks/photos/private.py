"""The baseline for differential privacy per image: Opacus on the pooled features of a run."""

import io
import json
from collections.abc import Sequence
from pathlib import Path
from typing import Any

import numpy as np
import torch

from benchmarks.peers import environments
from benchmarks.photos import opacus_job
from benchmarks.photos.baselines import Split, joined
from benchmarks.photos.experiments import DELTA, EPSILONS
from quorate.data.encoding.features import Features
from quorate.infra.disk.files import write_whole
from quorate.learning.privacy.accounting import least_noise
from quorate.schemas.base import canonical, digest
from quorate.schemas.experiment import Experiment

OPACUS = environments.Peer("opacus", "1.6.0", torch=True)


def opacus(experiment: Experiment, owners: Sequence[Split], features: Features) -> dict[float, dict[str, float]]:
    """For each epsilon, the owners' mean test accuracy and the settings that validation chose."""
    classes = np.unique(joined(owners, "train")[1])

    def tensors(some: Sequence[Split], part: str) -> tuple[torch.Tensor, torch.Tensor]:
        x, names = joined(some, part)
        return torch.from_numpy(x).float(), torch.from_numpy(np.searchsorted(classes, names))

    data = {
        "train": tensors(owners, "train"),
        "val": tensors(owners, "val"),
        "test": [tensors([owner], "test") for owner in owners if len(owner["test"][1])],
        "zero_shot": features.scale() * features.texts(classes.tolist(), experiment.model.prompts),
        "noise": {epsilon: least_noise(epsilon, DELTA) for epsilon in EPSILONS},
    }
    return {float(epsilon): numbers for epsilon, numbers in result_of(data, features.cache.folder / "peers").items()}


def result_of(data: dict[str, Any], folder: Path) -> Any:
    """What the job makes of the data. The folder keeps that, so an interrupted measurement does not tune again."""
    python, saved = environments.python_of(OPACUS, folder), io.BytesIO()
    torch.save(data, saved)
    name = digest(saved.getvalue() + Path(opacus_job.__file__).read_bytes())
    given, result = (folder / OPACUS.folder / f"{name}.{ending}" for ending in ("pt", "json"))
    if not result.exists():
        given.write_bytes(saved.getvalue())
        write_whole(result, canonical(environments.ran(python, "-m", opacus_job.__name__, given)))
        given.unlink()
    return json.loads(result.read_bytes())
