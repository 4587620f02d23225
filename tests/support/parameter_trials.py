"""Tries a plugin with some parameters on a few synthetic owners, and returns what comes of it as one vector."""

from dataclasses import dataclass, replace
from functools import cache
from random import Random
from types import SimpleNamespace

import torch
from torch import nn
from torch.nn.functional import normalize

from quorate.compute.tensors import flatten, generator
from quorate.learning.method import Examples
from quorate.orchestrator.experiment.loader import plan
from quorate.schemas.errors import ConfigError, PluginError
from tests.support import toys
from tests.support.federation import Federation

VERSIONS, SELECTIONS, CLASSES, SCALE = 4, 120, 4, 100.0
"""The logit scale is that of a published CLIP."""

SIZES = (90, 20, 60, 36)


class Backbone(toys.ToyBackbone, toys.ToyTower):
    """Has both towers, so that a plan accepts every adapter."""

    def image_tower(self):
        tower = super().image_tower()
        tower.append(nn.Linear(self.dim, self.dim, bias=False).requires_grad_(False))
        nn.init.eye_(tower[-1].weight)
        return tower


@dataclass(frozen=True)
class Trial:
    """result: None if the parameters were refused. said: the warnings, or the refusal."""

    result: torch.Tensor | None
    said: tuple[str, ...]


def plan_with(family, name, params, **more):
    """more: other keys of the experiment.

    It is not resolved, because the loader refuses a parameter that is said to have no effect, and trials check that.
    """
    versions = SELECTIONS if family == "selector" else VERSIONS
    owners = 1 if name == "centralised" else 9
    keys = {
        "method": {"name": "fedavg"},
        "model": {"backbone": {"name": f"{__name__}:Backbone"}},
        "rounds": {"versions": versions, "in_flight": owners, "quorum": owners, "floor": owners, "max_staleness": 0},
        "public": {"name": "shapes"},
    }
    keys[family] = {"name": name, "params": params}
    keys["model"] |= more.pop("model", {})
    return plan(toys.written("/nowhere", **keys | more))


def plan_of_file(name, params):
    """The plan of a method with the defaults that a user's file gets."""
    written = plan_with("method", name, params)
    public = {"public": {"name": "shapes"}} if written.method.traits.needs_public else {}
    keys = written.experiment.model_dump(include={"method", "model"}, exclude_unset=True)
    return plan(toys.experiment("/nowhere", **keys, **public))


def warnings_of(planned):
    return (*planned.warnings, *planned.method.model_warnings(_setting(planned)))


def attempt(family, name, params, **more):
    try:
        planned = plan_with(family, name, params, **more)
        return Trial(RESULTS[family](planned, _setting(planned)).flatten().double(), warnings_of(planned))
    except (ConfigError, PluginError) as error:
        return Trial(None, (str(error),))


def _setting(planned):
    statistics = (8,) if planned.experiment.model.inner_blocks else ()
    made = toys.setting(planned.experiment, classes=CLASSES)
    texts = normalize(0.25 + 0.15 * made.texts)
    changes = {"texts": texts, "tower": toys.ToyTower(texts), "vision": planned.backbone, "statistics": statistics}
    return replace(made, scale=SCALE, penalty_unit=planned.penalty_unit or "weights", **changes)


@cache
def _owners(width, cached):
    """Owners differ in size, style and their most common class. All features share a large mean."""
    draw = torch.Generator().manual_seed(0)
    looks, styles = torch.randn(2, CLASSES, width, generator=draw)

    def examples(owner, count):
        y = torch.multinomial(1 + 11 * torch.eye(CLASSES)[owner // 2], count, replacement=True, generator=draw)
        made = Examples(2 + 0.3 * looks[y] + 0.2 * styles[owner] + 0.6 * torch.randn(count, width, generator=draw), y)
        return made if cached else toys.pictured(made)

    return {f"owner-{n}": (examples(n, size), examples(n, 30)) for n, size in enumerate(SIZES)}


def _learned(planned, setting):
    """How the logits of each owner's model have changed."""
    owners = _owners(setting.dim + sum(setting.statistics), planned.method.traits.cached)
    federation = Federation(planned.method, setting, owners, planned.aggregator, validates=True, in_one_task=True)
    before = federation.logits()
    federation.accuracy_after(VERSIONS)
    return federation.logits() - before


def _updates(version):
    """Nine of different lengths around a common direction. Those of version 1 lie on a line."""
    rows = 0.5 + torch.randn(9, 4000, generator=generator(0, version)) ** 3
    if version == 1:  # only then does Krum's choice depend on the number of neighbours
        rows = rows[0].expand_as(rows)
    return [{"w": row * 2**number / 2000} for number, row in enumerate(rows)]


def _aggregated(planned, _):
    kept, steps = None, []
    for version in range(2):
        fold = planned.aggregator.fold(kept)
        for number, update in enumerate(_updates(version)):
            fold.add(str(number), update, 1 + number % 2, 1.0)
        steps.append(flatten(fold.result()))
        kept = fold.kept
    return torch.cat(steps)


def _decoded(planned, _):
    update = _updates(0)[0]
    return flatten(planned.codec.decode(planned.codec.encode(update, generator(0))))


def _selected(planned, _):
    """Who is asked for each version, of 60 owners with different sizes, losses and speeds."""
    selector, sizes = planned.selector, {str(number): 10 + 7 * number % 60 for number in range(60)}
    selector.meet(sizes)
    asked = torch.zeros(SELECTIONS, len(sizes))
    for version in range(SELECTIONS):
        picked = selector.pick(list(sizes), 60 if selector.in_rounds else 4, Random(version))
        asked[version, list(map(int, picked))] = 1
        answers = [SimpleNamespace(client=c, loss=(1 + int(c) % 5) / (1 + version), seconds=9 + int(c)) for c in picked]
        selector.learn(answers, {}, dict(zip(sizes, asked.sum(dim=0).int().tolist(), strict=True)))
        if selector.observe:
            selector.observe({c: {"w": torch.tensor([float(c)])} for c in picked}, {"w": torch.zeros(1)})
    return asked


RESULTS = {"method": _learned, "aggregator": _aggregated, "codec": _decoded, "selector": _selected}
