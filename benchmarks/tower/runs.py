"""A second run of the experiment that `quorate init` writes, and a prediction with its result."""

import json
import os
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from contextlib import chdir
from functools import partial
from pathlib import Path
from typing import Any

import numpy as np
import torch
from PIL import Image

import quorate
from benchmarks.photos import baselines
from benchmarks.photos.experiments import THREE_UPDATES
from benchmarks.tower.encoding import plain_loop
from benchmarks.tower.timing import QUORATE, Row, clock_of, in_turn
from quorate.api.functions import read
from quorate.data.encoding.features import Features
from quorate.data.train_test_split import PARTS
from quorate.infra import settings
from quorate.models._clip import Clip
from quorate.schemas.base import Choice

SCRIPT = Path(__file__).with_name("pooled_script.py")


def second_run(clip: Clip, backbone: Choice, images: Path, repetitions: int) -> Iterator[Row]:
    """Both are new processes, whose CPU time counts. The features are encoded first, unless they are cached."""
    cache = settings.read().cache
    with tempfile.TemporaryDirectory() as folder, chdir(folder):
        Path("mine.yaml").write_text(json.dumps(_proposed(images, backbone)), encoding="utf-8")
        owners = baselines.splits(read("mine.yaml", None, {}), Features(clip, cache), cache)
        arrays: dict[str, Any] = {
            f"{part}_{name}": np.concatenate([owner[part][i] for owner in owners])
            for part in PARTS
            for i, name in enumerate("xy")
        }
        np.savez("features.npz", inverse_penalties=baselines.INVERSE_PENALTIES, **arrays)
        ways = {
            QUORATE: partial(_python, "-m", "quorate", "run", "mine.yaml"),
            "scikit-learn": partial(_python, str(SCRIPT), "features.npz"),
        }
        ways[QUORATE]()
        count = sum(len(arrays[f"{part}_y"]) for part in PARTS)
        yield in_turn(f"second run, {count:,} images", ways, repetitions, lambda: sum(os.times()[2:4]))


def prediction(clip: Clip, backbone: Choice, images: Path, photo: Path, repetitions: int) -> Iterator[Row]:
    """Each prediction is of another file, which the cache does not know."""
    with tempfile.TemporaryDirectory() as folder, chdir(folder):
        result = quorate.run(_proposed(images, backbone), verbose=False)
        files = [Path(f"{number}.jpg") for number in range(repetitions + 1)]
        for file in files:
            Image.open(photo).convert("RGB").save(file, comment=os.urandom(8).hex())
        texts, unseen = torch.randn(len(result.predict_proba(files[0])[0]), clip.dim), iter(files[1:])

        def plain() -> torch.Tensor:
            return (plain_loop(clip, clip.image_tower(), files[:1]) @ texts.T).softmax(dim=1)

        plain()
        ways = {QUORATE: lambda: result.predict(next(unseen)), "open_clip": plain}
        yield in_turn("`predict`, one image", ways, repetitions, clock_of(clip.device))


def _proposed(images: Path, backbone: Choice) -> dict[str, Any]:
    """What `init` writes, but with the plain embeddings that the other programs get."""
    exact = {"reduced_decoding": False} if backbone.name == "open_clip" else {}
    chosen = {"name": backbone.name, "params": exact | backbone.params}
    model = {"backbone": chosen, "inner_blocks": False, "zero_shot_for_visitors": 0}
    return quorate.init(images, verbose=False) | {"model": model, "rounds": THREE_UPDATES, "use_all_labels": False}


def _python(*arguments: str) -> None:
    subprocess.run([sys.executable, *arguments], check=True, capture_output=True)
