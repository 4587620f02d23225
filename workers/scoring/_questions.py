"""Asks the three questions of the verdict for the clients of one evaluation task. Everything here is on the CPU.

Each question scores the joint model and a model without the federation on the same test images. That model is the
owner's own, the owner's own with all classes counting the same, or those of the other owners.

This costs each owner two fits, and a run that may stop early asks at every evaluation. The joint model is not corrected
for rare classes in the second question. With several variants, the other owners are those of the same one.
"""

import math
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from functools import partial
from random import Random

from quorate.compute.lasting_threads import side_by_side
from quorate.learning.linear.own_model import Head, OutOfTime
from quorate.learning.linear.personal_model import folder_name
from quorate.learning.method import Examples
from quorate.protection.choice import protection_of
from quorate.schemas.messages import _MOST_VISITING, _OWN_MODEL, ClientResult, ClientSlot
from quorate.schemas.scores._paired import Asked, Paired
from quorate.workers.execution.task_inputs import TaskInputs
from quorate.workers.scoring import _own_models
from quorate.workers.scoring.alone import Alone, Comparison, compare
from quorate.workers.scoring.owner_scores import Evaluation


class Questions:
    """Adds the answers to `results`, as far as they do not make the whole task overdue.

    clients: those that train. visitors: by owner, the own models that are scored on the other owners' images: one
    fitted as the images are, and one with all classes counting the same. The first is better where owners have the same
    mix of classes, and the second where they differ. Each is a head for each turn, or one for all.
    _has_shared_model: the model that one client of the task gets by joining is the one that another has scored.
    """

    def __init__(self, inputs: TaskInputs, clients: Mapping[str, Evaluation], results: dict[str, ClientResult]) -> None:
        self.inputs, self.clients, self.results = inputs, clients, results
        self.task, self.setting, self.site = inputs.task, inputs.setting, inputs.resources.site
        self.visitors: dict[str, list[list[Head]]] = {}
        self._trained = [s for s in self.task.clients if s.client in clients and len(clients[s.client].train)]
        self._is_balanced = self.setting.experiment.evaluate.score != "accuracy"
        self._has_shared_model = not (inputs.method.has_personal_models or inputs.method.traits.mixed)
        may_lend = protection_of(self.setting.experiment).limits.lends_models
        is_allowed = self.site and self.site.data.policy.share_own_model and may_lend
        self._may_share = bool(is_allowed) and self._has_shared_model

    def ask(self, most: int) -> None:
        """Ask a sample of at most so many clients. All make a personal model, and do that first, if they need one."""
        sample = self._sample(self._trained, most)
        travelling = {slot.client for slot in self._sample(sample, _MOST_VISITING) if not self.site}
        asked = self._trained if self.setting.experiment.makes_personal_models else sample
        largest = max((len(self.clients[slot.client].owner.images) for slot in asked), default=0)
        compared = side_by_side((partial(_in_time, self._comparing(slot.client)) for slot in asked), largest)
        for slot, found in zip(asked, compared, strict=True):
            self._answer_first(slot, found, travels=slot.client in travelling)
        clients = [slot.client for slot in sample if self._is_asked_again(slot.client) or slot.client in travelling]
        fits = (partial(_in_time, partial(self._other_heads, self._alone(name))) for name in clients)
        for client, heads in zip(clients, side_by_side(fits, largest), strict=True):
            self._answer_second(client, heads)
        hosts = [slot.client for slot in sample if self.results[slot.client].baselines]
        if hosts and self._may_share:
            self._receive(hosts[0])
        for client in hosts:
            self._ask_third(client)

    def lend(self) -> None:
        """Upload the own models that the run asks for, if this is a site that allows it."""
        for slot in self._trained if self._may_share else ():
            if target := slot.outputs.get(_OWN_MODEL):
                with suppress(OutOfTime):
                    alone, turn = self._alone(slot.client), self.clients[slot.client].kept
                    heads = [alone.fit(turn, balanced=balanced).head for balanced in (False, True)]
                    self._update(slot.client, own_model=_own_models.send(heads, target, self.inputs.blobs))

    def _comparing(self, client: str) -> Callable[[], Comparison]:
        found, features, cached = self.clients[client], self._features(client), self.inputs.method.traits.cached
        return partial(compare, found, features, self.setting, cached=cached, until=self._until)

    def _answer_first(self, slot: ClientSlot, found: Comparison | None, *, travels: bool) -> None:
        """The question that `evaluate.score` names, with the baselines and the personal model."""
        client = slot.client
        if found is None:
            self._note(client, "alone_overdue")
            return
        apart = slot.model_copy(update={"client": folder_name(client, self.task.base)})
        personal = self.inputs.private.write(self.task.run, apart, found.personal)
        self._update(client, baselines=found.baselines, personal_predictions=found.predictions, private=personal)
        self._answer(client, found.pairs)
        if travels and found.heads:
            self.visitors[client] = [found.heads]

    def _is_asked_again(self, client: str) -> bool:
        """Whether it answers the other one of the first two questions. A balanced accuracy is a score per class."""
        return bool(self.results[client].baselines and self.setting.experiment.evaluate.per_class)

    def _other_heads(self, alone: Alone) -> list[Head]:
        return [alone.fit(turn, balanced=not self._is_balanced).head for turn in alone.joint.tests]

    def _answer_second(self, client: str, heads: list[Head] | None) -> None:
        if heads is None:
            self._note(client, "alone_overdue")
            self.visitors.pop(client, None)  # one of its two models would be a weak baseline
            return
        balanced = not self._is_balanced
        if self._is_asked_again(client):
            self._answer(client, self._alone(client).answer(heads, balanced=balanced))
        if client in self.visitors:
            self.visitors[client].insert(int(balanced), heads)

    def _ask_third(self, client: str) -> None:
        """The joint model against the mean of the other owners' models, on the images of this client."""
        others = [both for owner, both in self.visitors.items() if owner != client]
        if not self._has_shared_model:
            self._note(client, "no_shared_model")
        elif others:
            alone = self._alone(client)
            self._answer(client, {"other_owners": alone.against_others(others), **alone.against_others_by_auc(others)})

    def _receive(self, host: str) -> None:
        """Download the models of other sites. host: any client here, whose features they must fit."""
        features = self._features(host)
        classes = len(self.setting.classes) if features.y.dim() == 1 else features.y.shape[1]
        sent = {name: ref for name, ref in self.task.inputs.items() if name.startswith(f"{_OWN_MODEL}/")}
        for name in sorted(sent)[:_MOST_VISITING]:
            if heads := _own_models.receive(sent[name], classes, features.x.shape[1], self.inputs.blobs):
                self.visitors[name.partition("/")[2]] = [[head] for head in heads]

    def _alone(self, client: str) -> Alone:
        return Alone(self.clients[client], self._features(client), self.setting, self._until)

    def _features(self, client: str) -> Examples:
        return self.inputs.resources.examples_in_chunks(self.setting, self.clients[client].owner)[0]

    def _sample(self, slots: Sequence[ClientSlot], most: int) -> Sequence[ClientSlot]:
        return slots if len(slots) <= most else Random(self.task.seed).sample(slots, most)

    def _answer(self, client: str, pairs: Mapping[Asked, Paired]) -> None:
        self._update(client, comparisons={**self.results[client].comparisons, **pairs})

    def _note(self, client: str, metric: str) -> None:
        self._update(client, metrics=self.results[client].metrics | {metric: 1.0})

    def _update(self, client: str, **fields: object) -> None:
        self.results[client] = self.results[client].model_copy(update=fields)

    @property
    def _until(self) -> float:
        """A run in one process has a virtual clock, and so no limit."""
        return math.inf if self.inputs.blobs.files else self.inputs.blobs.retry_until


def _in_time[T](fit: Callable[[], T]) -> T | None:
    try:
        return fit()
    except OutOfTime:
        return None
