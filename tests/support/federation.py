"""Synchronous rounds of a method on features in memory, without the engine."""

from collections.abc import Mapping
from dataclasses import replace
from statistics import fmean

import torch

from quorate.learning.method import Client, Examples, Merged, Method
from quorate.learning.setting import Setting
from quorate.learning.training import accuracy, logits_of
from quorate.orchestrator.aggregators.mean import Mean
from quorate.schemas.run_records import home

Owners = Mapping[str, tuple[Examples, Examples]]
"""Of each owner the examples to train on, and those to measure on."""


def pooled(owners: Owners) -> Examples:
    parts = [train for train, _ in owners.values()]
    return Examples(torch.cat([part.x for part in parts]), torch.cat([part.y for part in parts]))


class Federation:
    """Each version updates one group, in turn. The public images are a third of the training images."""

    def __init__(
        self, method: Method, setting: Setting, owners: Owners, aggregator=None, *, validates=False, in_one_task=False
    ) -> None:
        self.in_one_task = in_one_task
        self.aggregator, self.validates = aggregator or Mean(Mean.Params()), validates
        self.method, self.setting, self.owners = method, setting, owners
        self.state, self.private = method.init(setting), {name: {} for name in owners}

    def accuracy_after(self, versions: int) -> float:
        for base in range(versions):
            groups = sorted(set(map(self._group, self.owners)))
            self._round(base, groups[base % len(groups)])
        return fmean(map(self._accuracy, self.owners))

    def _group(self, name: str) -> str:
        return home(name, self.state.assignment, self.state.tensors)

    def logits(self) -> torch.Tensor:
        """Of each owner's own and shared model on its examples to measure on, with a mean of 0 in each row."""
        models = [(name, self._model(name, private)) for name in self.owners for private in (self.private[name], {})]
        found = torch.cat([logits_of(model, self.owners[name][1]) for name, model in models])
        return found - found.mean(dim=1, keepdim=True)

    def _accuracy(self, name: str) -> float:
        return accuracy(self._model(name, self.private[name]), self.owners[name][1])

    def _model(self, name: str, private) -> torch.nn.Module:
        group = self._group(name)
        return self.method.personal(self.setting, group, self.state.tensors[group], private)

    def _validation(self, name: str) -> Examples:
        _, test = self.owners[name]
        return test if self.validates else Examples(test.x[:0], test.y[:0])

    def _round(self, base: int, group: str) -> None:
        method, model, everything = self.method, self.state.tensors[group], pooled(self.owners)
        asked = {name: train for name, (train, _) in self.owners.items() if self._group(name) == group}
        fold, members = method.fold(self.aggregator, self.state, group), []
        clients = [
            Client(name, base, self.setting, model, train, self._validation(name), self.private[name], group)
            for name, train in ({min(asked): everything} if method.traits.pools else asked).items()
        ]
        updates = method.train_many(clients) if self.in_one_task else map(method.train, clients)
        for name, update in zip((client.name for client in clients), updates, strict=True):
            if isinstance(update, Exception):
                raise update
            if "loss" in update.metrics:
                fold.hear(name, update.metrics["loss"])
            fold.add(name, update.tensors, update.weight, 1.0)
            members.append({key: t + update.tensors.get(key, 0) for key, t in model.items()})
            self.private[name] = update.private
        self.state = method.merge(self.state, {group: fold.result()}, 1.0)
        if method.refines(base + 1):
            merged = Merged(base, self.setting, group, self.state.tensors[group], tuple(members), everything.x[::3])
            self.state = replace(self.state, tensors=self.state.tensors | {group: method.refine(merged)})
