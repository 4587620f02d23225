"""Synchronous rounds of a method on features in memory, without the engine."""

from collections.abc import Mapping
from dataclasses import replace
from statistics import fmean

import torch

from quorate.learning.method import Client, Examples, Merged, Method
from quorate.learning.setting import Setting
from quorate.learning.training import accuracy
from quorate.orchestrator.aggregators.mean import Mean
from quorate.schemas.run_records import home

Owners = Mapping[str, tuple[Examples, Examples]]
"""Of each owner the examples to train on, and those to measure on."""


def pooled(owners: Owners) -> Examples:
    parts = [train for train, _ in owners.values()]
    return Examples(torch.cat([part.x for part in parts]), torch.cat([part.y for part in parts]))


class Federation:
    """Each version updates one group, in turn. The public images are a third of the training images."""

    def __init__(self, method: Method, setting: Setting, owners: Owners) -> None:
        self.method, self.setting, self.owners = method, setting, owners
        self.state, self.private = method.init(setting), {name: {} for name in owners}

    def accuracy_after(self, versions: int) -> float:
        for base in range(versions):
            groups = sorted(set(map(self._group, self.owners)))
            self._round(base, groups[base % len(groups)])
        return fmean(map(self._accuracy, self.owners))

    def _group(self, name: str) -> str:
        return home(name, self.state.assignment, self.state.tensors)

    def _accuracy(self, name: str) -> float:
        group = self._group(name)
        model = self.method.personal(self.setting, group, self.state.tensors[group], self.private[name])
        return accuracy(model, self.owners[name][1])

    def _round(self, base: int, group: str) -> None:
        method, model, everything = self.method, self.state.tensors[group], pooled(self.owners)
        asked = {name: train for name, (train, _) in self.owners.items() if self._group(name) == group}
        fold, members = method.fold(Mean(Mean.Params()), self.state, group), []
        for name, train in ({min(asked): everything} if method.traits.pools else asked).items():
            nothing = Examples(train.x[:0], train.y[:0])
            update = method.train(Client(name, base, self.setting, model, train, nothing, self.private[name], group))
            fold.add(name, update.tensors, update.weight, 1.0)
            members.append({key: t + update.tensors.get(key, 0) for key, t in model.items()})
            self.private[name] = update.private
        self.state = method.merge(self.state, {group: fold.result()}, 1.0)
        if method.refines(base + 1):
            merged = Merged(base, self.setting, group, self.state.tensors[group], tuple(members), everything.x[::3])
            self.state = replace(self.state, tensors=self.state.tensors | {group: method.refine(merged)})
