"""Finds the config of a text tower of transformers, which an architecture of open_clip only names.

It looks beside the weights, at the path in `hf_model_name`, in Hugging Face's cache, among the bundled configs
(BiomedCLIP's), and last on the hub. The fingerprint does not cover the file, so all sites must have the same one.
"""

import os
from importlib.util import find_spec
from pathlib import Path
from typing import Any

from quorate.models._model_files import CONFIG, cached_file
from quorate.models._towers import TEXT_CONFIG
from quorate.schemas.errors import WeightsUnavailable

BERT_BASE = Path(__file__).with_name("weights") / "bert-base.json"
BUNDLED = {
    "microsoft/BiomedNLP-BiomedBERT-base-uncased-abstract": BERT_BASE,
    "microsoft/BiomedNLP-PubMedBERT-base-uncased-abstract": BERT_BASE,
}
"""BiomedCLIP's text tower, under its present and its former name."""


def text_config(architecture: dict[str, Any], folder: Path) -> Path | None:
    """The file, downloaded only if this machine lacks it. None for open_clip's own towers. Raises ConfigError.

    folder: that of the weights.
    """
    if not (name := str(architecture["text_cfg"].get("hf_model_name") or "")):
        return None
    if find_spec("transformers") is None:
        cause = "the backbone's text tower needs the library transformers"
        hint = "run `make setup` in the checkout, or `pip install transformers`"
        raise WeightsUnavailable(cause, hint=hint, public=f"{cause} ({hint})")
    own = folder / TEXT_CONFIG
    local = next((file for file in (own, Path(name, CONFIG), Path(name)) if os.path.isfile(file)), None)
    return local or cached_file(name, CONFIG) or BUNDLED.get(name) or _download(name, own)


def _download(name: str, own: Path) -> Path:
    from huggingface_hub import hf_hub_download  # noqa: PLC0415

    try:
        return Path(hf_hub_download(name, CONFIG))
    except Exception as e:  # the hub, sockets and proxies raise all kinds of errors
        raise WeightsUnavailable(
            f"the text tower needs the {CONFIG} of {name}, which is not on this machine and cannot be downloaded",
            hint=f"get that file on another machine, and save it here as {own}",
            public=f"it cannot download the config of the text tower (save it beside the weights as {TEXT_CONFIG})",
        ) from e
