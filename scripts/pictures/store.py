"""Write the finished CLIP `small` to quorate/models/weights: small.safetensors, small.json and small.words.bz2.

    python -m scripts.pictures.store --data data/pictures

Weights are in half precision. The token table has only the rows of known words (small.words.bz2), with their numbers.
"""

import argparse
import bz2
import shutil
from collections.abc import Iterable
from itertools import pairwise
from os.path import commonprefix
from pathlib import Path

import torch
from safetensors.torch import save

from quorate.models._bundled import WEIGHTS
from quorate.models.small import WORDS
from scripts.pictures import captions
from scripts.pictures.captions import END, START
from scripts.pictures.model import image_features, new_model
from scripts.pictures.things import things

NORM = 10.0
"""Mean norm of the image features of OpenAI's CLIP, for which the methods' learning rates are made."""


def pack_words(words: Iterable[str]) -> bytes:
    """The file WORDS."""
    lines = []
    for before, word in pairwise(["", *sorted(words)]):
        shared = min(9, len(commonprefix([before, word])))  # noqa: RUF071  these are no paths
        lines.append(f"{shared}{word[shared:]}")
    return bz2.compress("\n".join(lines).encode())


def main() -> None:
    arguments = argparse.ArgumentParser(description="Write the finished CLIP `small` to the repository.")
    arguments.add_argument("--data", type=Path, required=True, help="folder with training/finished.pt")
    data = arguments.parse_args().data
    known = captions.load(data / "corpus/captions.json")
    model = new_model(known.table, data / "training")
    model.load_state_dict(torch.load(data / "training/finished.pt", weights_only=False)["model"])
    images = torch.from_numpy(things(data, "validation").images)
    norm = float(image_features(model, images).norm(dim=1).mean())
    tensors = model.state_dict()
    for name in ("weight", "bias"):
        tensors[f"visual.attnpool.c_proj.{name}"] *= NORM / norm
    tokens = torch.tensor(sorted({0, START, END, *(piece for word in known.words for piece in known.pieces[word])}))
    table = tensors.pop("token_embedding.weight")[torch.searchsorted(known.table, tokens)]
    halves = {name: (t.half() if t.is_floating_point() else t).contiguous() for name, t in tensors.items()}
    rows = {"token_embedding.rows": table.half(), "token_embedding.tokens": tokens.int()}
    assert all(t.isfinite().all() for t in halves.values()), "too large for half precision"
    (WEIGHTS / "small.safetensors").write_bytes(save(halves | rows))
    shutil.copy(data / "training/small.json", WEIGHTS / "small.json")
    WORDS.write_bytes(pack_words(known.words))
    size = (WEIGHTS / "small.safetensors").stat().st_size
    print(f"{size} bytes, {len(known.words)} words, {len(tokens)} tokens, norm was {norm:.1f}")


if __name__ == "__main__":
    main()
