"""Finds a published model of open_clip by the names that users know. Asks no server."""

import re
from difflib import get_close_matches
from importlib.util import find_spec
from typing import Any

from quorate.models._build import image_models, library
from quorate.schemas.errors import ConfigError
from quorate.schemas.validation_errors import shorten

MOST_TAGS = 4
"""That a hint names."""


def model_and_tag(name: str) -> tuple[str, str] | None:
    """The model for `MODEL:TAG`, or for a repository that open_clip lists; None for any other name.

    It has the activation that the weights were trained with. Raises ConfigError if a run would refuse the model.
    """
    model, _, tag = (name if ":" in name else _in_repository(name) or name).partition(":")
    if not tag:
        _refuse_without_tag(model)
        return None
    architecture = architecture_of(model)
    if bool(published_config(model, tag).get("quick_gelu")) != bool(architecture.get("quick_gelu")):
        model = twin(model)
    refuse_without_transformers(model, architecture)
    return model, tag


def _in_repository(name: str) -> str:
    """`MODEL:TAG` of the weights in a repository of the hub; empty if open_clip lists none. Raises ConfigError."""
    repository, _, revision = name.partition("@")
    if "/" not in repository:
        return ""
    found = {
        tag: f"{model}:{tag}"
        for model, tag in library().list_pretrained()
        if library().get_pretrained_cfg(model, tag).get("hf_hub", "").rpartition("/")[0].lower() == repository.lower()
    }
    if revision and not repository.startswith("timm/"):  # other publishers may also have the format of transformers
        return ""
    if len(found) > 1 or (found and revision):
        cause = "takes no revision" if revision else "has several models"
        raise ConfigError(f"{repository} {cause}", hint=f"write {' or '.join(list(found.values())[:MOST_TAGS])}")
    return next(iter(found.values()), "")


def _refuse_without_tag(name: str) -> None:
    """Name the tags of a bare model, also in OpenAI's spelling `ViT-B/32`. Raises ConfigError."""
    model = re.sub("[/@]", "-", name).removesuffix("px")
    if tags := library().list_pretrained_tags_by_model(model):
        others = f", or another tag such as {', '.join(tags[1:MOST_TAGS])}" if tags[1:] else ""
        raise ConfigError(f"the backbone {shorten(name)!r} names no weights", hint=f"write {model}:{tags[0]}{others}")


def architecture_of(name: str) -> dict[str, Any]:
    """The config of a model. Raises ConfigError."""
    _refuse_unknown("model", name, image_models())
    found: dict[str, Any] = library().get_model_config(name)
    return found


def published_config(name: str, tag: str) -> dict[str, Any]:
    """The config of a tag: where its weights are, and how they were trained. Raises ConfigError."""
    _refuse_unknown(f"tag of {name}", tag, library().list_pretrained_tags_by_model(name))
    published = dict(library().get_pretrained_cfg(name, tag))
    if not twin(name):  # some tags do not say it; then the architecture, which exists only for them, does
        published["quick_gelu"] = bool(architecture_of(name).get("quick_gelu"))
    return published


def twin(name: str) -> str:
    """The same architecture with the other activation, if open_clip has it."""
    other = name.removesuffix("-quickgelu") if name.endswith("-quickgelu") else f"{name}-quickgelu"
    return other if other in library().list_models() else ""


def refuse_without_transformers(name: str, architecture: dict[str, Any]) -> None:
    """Refuse a model whose tokenizer needs the missing library transformers: a third of them. Raises ConfigError."""
    text = architecture["text_cfg"]
    needed = text.get("hf_tokenizer_name") or text.get("hf_model_name") or "siglip" in name.lower()
    if needed and find_spec("transformers") is None:
        hint = "pip install transformers sentencepiece"
        raise ConfigError(f"{name} needs the library transformers for its texts", hint=hint)


def _refuse_unknown(kind: str, name: str, known: list[str]) -> None:
    if name not in known:
        near = get_close_matches(name, known, n=1)
        hint = f"did you mean {near[0]!r}?" if near else f"known are: {', '.join(known[:20]) or 'none'}"
        raise ConfigError(f"open_clip has no {kind} {name!r}", hint=hint)
