"""Finds out whether the masked sums of a run single an owner out."""

from collections import defaultdict

import numpy as np
import torch

from quorate.protection.key_holder import KeyHolder
from quorate.workers.execution.client_tasks import ClientTask


class Observer:
    """Sees each update before it is masked, and which updates the key holder lets into each sum."""

    def __init__(self, monkeypatch):
        self.updates, self.clients, self.replacing, self.sums = {}, {}, set(), []
        upload, sum_masks = ClientTask._upload, KeyHolder.sum_masks

        def uploading(task, ready, update):
            result, key = upload(task, ready, update), (ready.slot.client, task.task.task_id)
            self.updates[key], self.clients[key] = (update.tensors, ready.client.incoming), ready.client
            if result.metrics.get("replaces_share"):
                self.replacing.add(key)
            return result

        def summing(holder, request):
            self.sums.append([(seed.client, seed.task_id) for seed in request.seeds])
            return sum_masks(holder, request)

        monkeypatch.setattr(ClientTask, "_upload", uploading)
        monkeypatch.setattr(KeyHolder, "sum_masks", summing)

    def exposed(self):
        """The tensors in which a combination of the sums leaves only the values of a single owner."""
        tensors = {name for update, _ in self.updates.values() for name in update}
        return {name for name in tensors if self._isolates_an_owner(name)}

    def sums_with(self, name):
        """The members of each sum that holds this tensor."""
        return [keys for keys in self.sums if any(self.updates[key][0].get(name, torch.zeros(1)).any() for key in keys)]

    def _isolates_an_owner(self, name):
        unknowns, previous = self._unknowns(name), {}
        columns = defaultdict(lambda: np.zeros(len(self.sums)))
        for row, keys in enumerate(self.sums):
            for key in keys:
                columns[unknowns.get(key)][row] += 1
                if key in self.replacing and name in self.updates[key][0]:
                    columns[previous[key[0]]][row] -= 1
                previous[key[0]] = unknowns.get(key)
        columns.pop(None, None)

        def rank(without):
            others = [column for (owner, _), column in columns.items() if owner != without]
            return np.linalg.matrix_rank(np.stack(others)) if others else 0

        return any(rank(owner) < rank(None) for owner in previous)

    def _unknowns(self, name):
        """For each update, the first that has the same secret. Zeros are none, and the incoming model is public."""
        forms = {
            key: torch.stack([update[name], update[name] + incoming.get(name, 0)]).reshape(2, -1)
            for key, (update, incoming) in self.updates.items()
            if name in update and update[name].any()
        }

        def is_repeated(one, other):
            return one[0] == other[0] and (forms[one] - forms[other]).abs().amax(dim=1).min() < 1e-7

        return {key: next(first for first in forms if is_repeated(first, key)) for key in forms}
