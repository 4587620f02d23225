"""The scores of a run on captions that need more than one model or owner. Everything here is on the CPU."""

from collections.abc import Sequence
from dataclasses import replace
from functools import cached_property
from weakref import WeakKeyDictionary

import torch

from quorate.data.splitting.owners import Owner
from quorate.learning.setting import Setting
from quorate.schemas.scores.retrieval import LONG_CAPTIONS, MOST_POOLED
from quorate.workers.scoring._questions import Questions
from quorate.workers.scoring.owner_scores import Scored, joined

_long_captions = WeakKeyDictionary[Owner, dict[str, list[int]]]()
"""By owner and backbone, how many each image has."""


def long_captions(owner: Owner, setting: Setting) -> dict[str, float]:
    """Return the metrics LONG_CAPTIONS, or none if the text encoder reads all captions of the owner to their end."""
    assert setting.features is not None, "`agree` sets it"
    known, texts = _long_captions.setdefault(owner, {}), owner.images.texts
    if setting.fingerprint not in known:
        cut = set(setting.features.backbone.overlong(list({text for own in texts for text in own})))
        known[setting.fingerprint] = [sum(text in cut for text in own) for own in texts]
    captions, without = sum(known[setting.fingerprint]), known[setting.fingerprint].count(0)
    return dict(zip(LONG_CAPTIONS, (captions, len(texts) - without, without), strict=True)) if captions else {}


class CaptionQuestions(Questions):
    """Asks the first and the third question by the mean recall. An owner's own model never leaves a site."""

    def pool(self) -> None:
        """Give the first client the recalls among the test images of all, if they are simulated and share a model."""
        found = [self.clients[client] for client in self._tested]
        if len(found) > 1 and self._has_shared_model and not self.resources.site:
            joint, zero_shot = _pooled([own.test for own in found]), _pooled([own.zero_shot for own in found])
            self._update(self._tested[0], pooled_recalls=joint.recalls(zero_shot))

    def ask(self, most: int) -> None:
        """Ask nobody."""

    def lend(self) -> None:
        """Upload nothing."""

    @cached_property
    def _tested(self) -> list[str]:
        return [client for client in self.clients if self.results[client].recalls]


def _pooled(parts: Sequence[Scored | None]) -> Scored:
    """The images of all parts, or a sample that is the same for each model."""
    whole = joined(parts)
    assert whole and whole.captions, "each part has test images"
    chosen = torch.randperm(len(whole.y), generator=torch.Generator().manual_seed(0))[:MOST_POOLED]
    return replace(whole._take(chosen), units=whole.unit_numbers[chosen], captions=whole.captions.select(chosen))
