"""Checks, before any training, whether a backbone can tell the captions of a run apart."""

from collections.abc import Iterable, Iterator

import torch
from torch.nn import functional

from quorate.learning.class_texts import NEAR
from quorate.models._base import Backbone
from quorate.schemas.validation_errors import shorten

SAMPLE = 16
"""Different captions that are compared."""


@torch.no_grad()
def caption_warnings(captions: Iterable[str], backbone: Backbone) -> Iterator[str]:
    """Warn if most pairs of different captions look nearly the same to the backbone."""
    texts = sorted(set(captions))
    texts = texts[:: len(texts) // SAMPLE + 1]
    if len(texts) < 2:
        return
    vectors = functional.normalize(backbone.encode_texts(texts), dim=1)
    rows, columns = torch.triu_indices(len(texts), len(texts), offset=1)
    cosines = (vectors[rows] * vectors[columns]).sum(dim=1)
    if cosines.median() >= NEAR:
        closest = int(cosines.argmax())
        one, other = (shorten(texts[int(places[closest])]) for places in (rows, columns))
        yield (
            f"most captions look nearly the same to the backbone, such as {one!r} and {other!r}: choose one that "
            "knows their words and their language, or put what tells them apart at their beginning"
        )
