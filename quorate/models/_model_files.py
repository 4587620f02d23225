"""The files of a model of transformers, and where the hub's cache has them. `init` needs this without torch."""

import json
import os
import re
from contextlib import suppress
from itertools import product
from pathlib import Path
from typing import Any

from quorate.infra.disk.file_status import exists
from quorate.infra.disk.files import read_whole
from quorate.schemas.errors import ConfigError

VOCABULARY = "spiece.model"
GEMMA_VOCABULARY = "tokenizer.model"
VOCABULARIES = (VOCABULARY, GEMMA_VOCABULARY)
"""The files of the tokenizers of SigLIP and SigLIP 2. The first that exists is used."""

CONFIG = "config.json"
WEIGHTS = ("model.safetensors", "pytorch_model.bin")
"""The first that exists is used."""

TOKENIZER = ("vocab.json", "tokenizer.json", "tokenizer_config.json", *VOCABULARIES)
PROCESSOR = "*processor_config.json"

IMAGE_KEYS = {"image_size", "img_size", "num_channels", "patch_size", "pretrained_cfg", "num_features"}
"""The config of an image model of transformers or timm has one of these."""

MAX_TOKENIZER_SIZE = 256 * 2**20
"""Bytes of one file of a tokenizer. The largest known one is Gemma's with 34 MB."""


def is_image_model(config: dict[str, Any]) -> bool:
    """Whether this is the config of a model that takes images and no texts."""
    has_texts = config.get("model_type") in ("clip", "siglip") or any("text" in k or "vocab" in k for k in config)
    return bool(config.keys() & IMAGE_KEYS) and not has_texts


def cached_folder(name: str, revision: str | None) -> Path | None:
    """The folder of a model in the hub's cache, if it has all the files that are needed."""
    from huggingface_hub import snapshot_download  # noqa: PLC0415

    for commit, weights in product([revision] if revision else _unpinned(name), WEIGHTS):
        with suppress(OSError, ValueError):  # there is no such folder or name, or its download was interrupted
            folder = snapshot_download(
                name, revision=commit, allow_patterns=file_patterns(weights), local_files_only=True
            )
            if exists(Path(folder, weights)) and exists(Path(folder, CONFIG)) and _is_whole(Path(folder)):
                return Path(folder)
    return None


def cached_file(name: str, file: str) -> Path | None:
    """A file of a model, if the hub's cache has it."""
    from huggingface_hub import try_to_load_from_cache  # noqa: PLC0415

    with suppress(ValueError):  # no model of the hub can have this name
        if isinstance(found := try_to_load_from_cache(name, file), str):
            return Path(found)
    return None


def _unpinned(name: str) -> list[str]:
    """The revisions that stand for a name alone. After a download by commit, the cache does not know `main`."""
    from huggingface_hub import constants  # noqa: PLC0415

    folder = Path(constants.HF_HUB_CACHE, "--".join(["models", *name.split("/")]))
    if exists(folder / "refs" / "main"):
        return ["main"]
    return [snapshot.name for snapshot in sorted(folder.glob("snapshots/*"), key=os.path.getmtime)]


def _is_whole(snapshot: Path) -> bool:
    """Whether a cached model has its small files too. Another program may have fetched only the weights."""
    if exists(snapshot.parents[1] / "trees" / f"{snapshot.name}.json"):
        return True  # the hub's library has compared the folder with this list of the model's files
    config = read_json(snapshot / CONFIG)
    if "pretrained_cfg" in config:  # timm has no other files
        return True
    needs_vocabulary = config.get("model_type") == "siglip"
    return any(snapshot.glob(PROCESSOR)) and not (needs_vocabulary and find_vocabulary(snapshot) is None)


def file_patterns(weights: str) -> list[str]:
    """The files that Quorate reads of a model with this file of weights."""
    return [CONFIG, PROCESSOR, *TOKENIZER, weights]


def read_json(path: Path) -> dict[str, Any]:
    """The object in a JSON file; an empty one if there is no file. Raises ConfigError."""
    try:
        return dict(json.loads(read_whole(path, MAX_TOKENIZER_SIZE))) if exists(path) else {}
    except (OSError, ValueError, TypeError, RecursionError) as e:
        raise ConfigError(f"cannot read {path}: {one_line(e)}", hint="download or save the model again") from None


def find_vocabulary(folder: Path) -> Path | None:
    """The file of the tokenizer in a model's folder."""
    return next((folder / name for name in VOCABULARIES if exists(folder / name)), None)


def one_line(error: object) -> str:
    """The text of an error on one line."""
    plain = re.sub(r"\x1b\[\d*m", "", str(error))
    return " ".join(plain.split())[:300] or type(error).__name__
