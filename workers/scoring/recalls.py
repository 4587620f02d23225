"""The scores of a run on captions that need more than one model or owner. Everything here is on the CPU."""

import time
from collections.abc import Sequence
from dataclasses import replace
from functools import cached_property
from weakref import WeakKeyDictionary

import torch
from torch import nn

from quorate.data.splitting.owners import Owner
from quorate.learning.linear.cca import own_model
from quorate.learning.retrieval import totals
from quorate.learning.setting import Setting
from quorate.schemas.messages import _MOST_VISITING
from quorate.schemas.scores.benefit import Baselines
from quorate.schemas.scores.retrieval import LONG_CAPTIONS, MOST_POOLED
from quorate.workers.execution.resources import select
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
        if len(found) > 1 and self._has_shared_model and not self.site:
            joint = searched([own.test for own in found])
            zero_shot = searched([own.zero_shot for own in found])
            self._update(self._tested[0], pooled_recalls=joint.recalls(zero_shot))

    def ask(self, most: int) -> None:
        """Ask a sample of at most so many clients."""
        sample, visitors = self._sample(self._trained, most), dict[str, nn.Module]()
        travelling = self._sample(sample, _MOST_VISITING)
        for slot in sample:
            if self._is_in_time(slot.client):
                model = self._fit(slot.client)
                self._against_own(slot.client, model)
                visitors |= {slot.client: model} if slot in travelling else {}
        if not self._has_shared_model:
            for slot in sample:
                self._note(slot.client, "no_shared_model")
        elif self._tested and self.results[self._tested[0]].pooled_recalls:
            self._against_visitors(visitors)

    def lend(self) -> None:
        """Upload nothing."""

    def _fit(self, client: str) -> nn.Module:
        features, parts = self._features(client), self.clients[client].kept.parts
        train, val = select(features, parts.train), select(features, parts.val)
        return own_model(train, val, self.setting.scale, self.setting.statistics)

    def _against_own(self, client: str, model: nn.Module) -> None:
        found, recalls = self.clients[client], self.results[client].recalls
        if recalls and recalls.zero_shot:
            alone = self._scored(model, client).hits
            pair = found.paired_recalls(alone)
            means = {"zero_shot": recalls.zero_shot[-1], "alone": pair.before, "joint": pair.after}
            recalls = recalls.model_copy(update={"alone": totals(alone)})
            self._update(client, recalls=recalls, baselines=Baselines(**means, variance=pair.variance))
            self._answer(client, {"own_images": pair})

    def _against_visitors(self, models: dict[str, nn.Module]) -> None:
        """Score each of the owners' models on the images of each other owner, and on those of all together."""
        first, pooled = self._tested[0], []
        visits = {host: list[torch.Tensor]() for host in self._tested if self.results[host].baselines}
        for owner, model in models.items():
            if not self._is_in_time(first):
                return
            scored = {host: self._scored(model, host) for host in self._tested}
            pooled.append(searched(list(scored.values())).hits)
            for host in visits.keys() - {owner}:
                visits[host].append(scored[host].hits)
        for host in filter(visits.get, visits):
            pair = self.clients[host].paired_recalls(torch.stack(visits[host]).mean(dim=0))
            self._answer(host, {"other_owners": pair.model_copy(update={"models": len(visits[host])})})
        if pooled and (recalls := self.results[first].pooled_recalls):
            self._update(first, pooled_recalls=recalls.model_copy(update={"alone": totals(torch.cat(pooled))}))

    def _scored(self, model: nn.Module, client: str) -> Scored:
        return Scored.of(model, select(self._features(client), self.clients[client].owner.parts.test))

    def _is_in_time(self, client: str) -> bool:
        if is_late := time.monotonic() > self._until:
            self._note(client, "alone_overdue")
        return not is_late

    @cached_property
    def _tested(self) -> list[str]:
        return [client for client in self.clients if self.results[client].recalls]


def searched(parts: Sequence[Scored | None]) -> Scored:
    """The images of all parts, or a sample that is the same for each model."""
    whole = joined(parts)
    assert whole and whole.captions, "each part has test images"
    chosen = torch.randperm(len(whole.y), generator=torch.Generator().manual_seed(0))[:MOST_POOLED]
    return replace(whole._take(chosen), units=whole.unit_numbers[chosen], captions=whole.captions.select(chosen))
