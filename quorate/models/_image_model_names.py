"""Tells whether the name of a backbone stands for a model without a text tower. `init` needs this without torch."""

import os
import re
from contextlib import suppress
from functools import cache
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

from quorate.infra import settings
from quorate.models import _local_copies
from quorate.models._model_files import CONFIG, cached_folder, is_image_model, read_json
from quorate.models._recommended import pinned
from quorate.schemas.experiment import HUB_NAME

ANSWER_S = 5.0
"""How long the hub may take. Without its answer a model counts as a CLIP, whose loader names the cure."""


def image_model_params(name: str) -> dict[str, str] | None:
    """The params of `image_model` for FOLDER, MODEL:FILE or a name on the hub; None for any other backbone.

    Raises ConfigError for a damaged config.
    """
    model, _, file = name.partition(":")
    if os.path.isfile(file := os.path.expanduser(file)) and re.fullmatch(r"[\w.-]{2,}", model):
        return {"model": model, "weights": os.path.abspath(file)}
    if is_image_model(read_json(Path(os.path.expanduser(name), CONFIG))):
        return {"weights": os.path.abspath(os.path.expanduser(name))}
    return {"repo": pinned(name)} if re.fullmatch(HUB_NAME, name) and lacks_text(name) else None


def lacks_text(repo: str) -> bool:
    """Whether `NAME` or `NAME@REVISION` is such a model. Asks the hub only about one that this machine lacks.

    A model with CLIP or SigLIP in its name is taken at its word, so that runs on these need no internet here.
    """
    name, _, revision = repo.partition("@")
    if re.search("clip|siglip", name, re.IGNORECASE):
        return False
    copy = _local_copies.find(settings.read().weights, repo)
    folder = copy.folder if copy else cached_folder(name, revision or None)
    return is_image_model(read_json(folder / CONFIG) if folder else _config_on_hub(name, revision or None))


@cache
def _config_on_hub(name: str, revision: str | None) -> dict[str, Any]:
    """Empty if it is unknown, or if the repository also has a whole CLIP. The hub's cache stays as it is."""
    from huggingface_hub import HfApi, constants, hf_hub_download  # noqa: PLC0415

    if constants.HF_HUB_OFFLINE:
        return {}
    with suppress(Exception), TemporaryDirectory() as folder:  # the hub, sockets and proxies raise all kinds of errors
        files = {file.rfilename for file in HfApi().model_info(name, timeout=ANSWER_S).siblings or ()}
        if CONFIG in files and "open_clip_config.json" not in files:
            return read_json(Path(hf_hub_download(name, CONFIG, revision=revision, cache_dir=folder)))
    return {}
