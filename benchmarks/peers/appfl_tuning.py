# mypy: ignore-errors
"""Tunes FedCompass, in APPFL's environment: `appfl_tuning.py FEATURES SLOWER_BY`. Start it through `compass.py`.

APPFL's own scheduler, aggregator and trainer run in one process on a simulated clock, so the result can be repeated.
The score is the validation accuracy, averaged over the time and the folds. It rewards both speed and accuracy.
There are no weights to tune: FedCompass gives each client the same, as the owners' mean accuracy does.
"""

import gc
import heapq
import json
import sys
from concurrent.futures import Future
from functools import partial
from itertools import count
from statistics import fmean
from types import SimpleNamespace

import torch
from appfl.algorithm.scheduler import compass_scheduler

from benchmarks.peers.appfl_job import Server, quieten, trainer, update

CHOICES = {
    "optimiser": [("SGD", 0.01), ("SGD", 0.001), ("SGD", 0.003), ("SGD", 0.03), ("SGD", 0.1),
                  ("Adam", 3e-4), ("Adam", 1e-3), ("Adam", 3e-3)],
    "inputs": ["standardised", "centred"],
    "steps": [(2, 10), (1, 3), (5, 25), (20, 100)],
    "batch": [32, 16, 128],
    "alpha": [0.9, 0.5, 1.5],
    "staleness": [0.5, 0.0, 1.0],
    "weight_decay": [0.0, 0.1, 1.0],
    "latest_time_factor": [1.5, 1.1, 3.0],
}  # fmt: skip
"""The search starts from the first values, and tries one setting after the other."""

FOLDS, HORIZON_S, LOOKS = 3, 2.0, 20
TASK_S, IMAGE_S, STEP_S = 0.02, 3e-5, 1.5e-3
"""What a task, and each of its images and steps, are assumed to take on a fast site."""


class Clock:
    """Stands in for the modules `time` and `threading` of the scheduler."""

    def __init__(self):
        self.now, self.due, self.numbers = 0.0, [], count()

    def time(self):
        return self.now

    def later(self, seconds, call):
        heapq.heappush(self.due, (self.now + seconds, next(self.numbers), call))

    def timer(self, seconds, call, args, kwargs):
        return SimpleNamespace(start=partial(self.later, seconds, partial(call, *args, **kwargs)))

    def run(self):
        while self.due[0][0] < HORIZON_S:
            self.now, _, call = heapq.heappop(self.due)
            call()


def versions(data, settings, slower_by):
    """The models of a simulated run with their times. The last site is slow."""
    clock = compass_scheduler.time = Clock()
    compass_scheduler.threading = SimpleNamespace(Timer=clock.timer, Lock=compass_scheduler.threading.Lock)
    server, clients = Server(data, settings, clock.time), {s: trainer(data, settings, s) for s in data["sites"]}

    def begin(site, model, orders):
        step_s = STEP_S + IMAGE_S * min(settings["batch"], len(data["sites"][site][1]))
        seconds = TASK_S + step_s * orders["local_steps"]
        clock.later(seconds * (slower_by if site == max(clients) else 1), partial(end, site, model, orders))

    def end(site, model, orders):
        answer = server.global_update(site, update(clients[site], model, orders))
        if isinstance(answer, Future):
            answer.add_done_callback(lambda done: begin(site, *done.result()))
        else:
            begin(site, *answer)

    for site in clients:
        begin(site, server.aggregator.get_parameters(), {"local_steps": settings["steps"][1]})
    clock.run()
    return server.versions


def score(data, settings, slower_by):
    accuracies = []
    for fold in range(FOLDS):
        torch.manual_seed(fold)
        sites = [(site, x, y, torch.arange(len(y)) % FOLDS == fold) for site, (x, y) in data["sites"].items()]
        found = versions(data | {"sites": {site: (x[~v], y[~v]) for site, x, y, v in sites}}, settings, slower_by)
        for look in range(1, LOOKS + 1):
            model = next((model for at, model in reversed(found) if at <= look * HORIZON_S / LOOKS), None)
            accuracies += [_accuracy(model, x[v], y[v]) if model else 0.0 for _, x, y, v in sites]
    print(f"{100 * fmean(accuracies):.1f} % with {settings}", file=sys.stderr)
    return fmean(accuracies)


def _accuracy(model, x, y):
    return float((torch.nn.functional.linear(x, **model).argmax(dim=1) == y).float().mean())


def main(features: str, slower_by: float) -> None:
    quieten()
    data, best = torch.load(features), {name: values[0] for name, values in CHOICES.items()}
    highest = score(data, best, slower_by)
    for name, values in CHOICES.items():
        for value in values[1:]:
            if (found := score(data, best | {name: value}, slower_by)) > highest:
                highest, best = found, best | {name: value}
    print(json.dumps(best))
    gc.unfreeze()  # or libraries complain of leaks


if __name__ == "__main__":
    main(sys.argv[1], float(sys.argv[2]))
