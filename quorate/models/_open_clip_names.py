"""Finds a published model of open_clip by the names that users know. Asks no server."""

import re

from quorate.models._build import library
from quorate.models.open_clip import _architecture, _published, _refuse_without_transformers, _twin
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
    architecture = _architecture(model)
    if bool(_published(library(), model, tag).get("quick_gelu")) != bool(architecture.get("quick_gelu")):
        model = _twin(model)
    _refuse_without_transformers(model, architecture)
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
