"""FedCLIP's released code beside ours: `python -m benchmarks.released_fedclip --code PersonalizedFL/fedclip`.

Needs a checkout of github microsoft/PersonalizedFL. Its functions `train`, `communication` and `test` run unchanged on
the features, the splits, the initial gate and the batches of a synchronous run of ours with the preset `paper`. Then
both have to reach the same accuracy after each round.
"""

import copy
import importlib
import sys
from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path
from statistics import fmean
from types import ModuleType, SimpleNamespace
from typing import Any

import click
import torch
from torch import nn

from benchmarks import process
from quorate.cli.app import program
from quorate.compute.tensors import Tensors
from quorate.infra import logs, settings
from quorate.learning.method import Client, Examples
from quorate.learning.methods.fedclip import FedClip
from quorate.learning.setting import Setting, agree
from quorate.learning.training import Recipe, batches, one_thread
from quorate.orchestrator.experiment import preflight
from quorate.orchestrator.experiment.loader import plan
from quorate.schemas import experiment
from quorate.schemas.errors import RunFailed
from quorate.schemas.experiment import Experiment
from quorate.schemas.run_records import Event
from quorate.workers.execution.resources import Resources, select

LAYERS = {"hidden": "0", "gate": "2"}
"""The linear layers of the gate, by their names here and in the released code."""

Accuracies = dict[str, float]
"""0 to 1, by client."""
Batch = tuple[torch.Tensor, torch.Tensor, torch.Tensor]
"""What the released code reads: features, the texts' numbers (B, 1), labels."""


@dataclass(frozen=True)
class Task:
    """What both codes work on: the recipe, each client's examples, and those of held-out domains."""

    setting: Setting
    recipe: Recipe
    training: dict[str, Examples]
    testing: dict[str, Examples]
    initial: Tensors

    def client(self, name: str, base: int) -> Client:
        """What our `train` gets."""
        mine = self.training[name]
        return Client(name=name, base=base, setting=self.setting, incoming=self.initial, train=mine, val=mine)


class Frozen(nn.Module):
    """Takes the place of a CLIP of OpenAI's package: its images are features already, its texts are numbers."""

    texts: torch.Tensor

    def __init__(self, texts: torch.Tensor, scale: float) -> None:
        super().__init__()
        self.register_buffer("texts", texts)
        self.logit_scale = nn.Parameter(torch.tensor(scale).log())

    def encode_image(self, features: torch.Tensor) -> torch.Tensor:
        """The features as they are; a copy, because the released code normalises them in place."""
        return features.clone()

    def encode_text(self, numbers: torch.Tensor) -> torch.Tensor:
        """(B, 1) -> (B, D)."""
        found: torch.Tensor = self.texts[numbers.flatten()]
        return found.clone()


def planned(overrides: Iterable[str], rounds: int) -> Experiment:
    """The demo's data with the paper's recipe: all clients in each round, exact numbers, nobody late."""
    changes = ["method={name: fedclip, params: {preset: paper}}", "codec={name: raw}", "simulate=null"]
    changes += ["evaluate={every: 1, final: true}", f"rounds.versions={rounds}", "rounds.max_staleness=0"]
    changes += ["rounds.min_updates=0", "rounds.keep_latest=false"]
    found = process.read("demo", *changes, "rounds.quorum=1", "rounds.floor=1", *overrides)
    clients = len(preflight.usable_owners(found, settings.read()).clients)
    together = [f"rounds.{name}={clients}" for name in ("in_flight", "quorum", "floor")]
    return process.read("demo", *changes, *together, *overrides)


def ours(made: Experiment, cache: Path) -> list[Accuracies]:
    """The accuracies of a run after each round. Raises RunFailed."""
    _, outcome = process.run(made, cache)
    if outcome.report.status != "finished":
        raise RunFailed(outcome.report.reason)
    return accuracies(outcome.events)


def accuracies(events: Iterable[Event]) -> list[Accuracies]:
    """By version, from 0."""
    found: dict[int, Accuracies] = defaultdict(dict)
    for event in events:
        if event.event == "evaluated":
            found[event.version][str(event.client)] = event.facts["accuracy"]
    return [found[version] for version in sorted(found)]


def task(made: Experiment, cache: Path) -> Task:
    """The same examples and the same initial gate as in `ours`."""
    resources, method = Resources(cache), plan(made).method
    assert isinstance(method, FedClip)
    owners = resources.owners(made)
    agreed = experiment.Setting(
        experiment=made,
        classes=tuple(sorted(owners.classes)),
        fingerprint=resources.features(made.model.backbone).backbone.fingerprint,
    )
    setting = agree(agreed, resources.features(made.model.backbone))
    everybody = owners.clients | owners.held_out
    examples = {name: resources.examples(setting, owner)[0] for name, owner in everybody.items()}
    return Task(
        setting=setting,
        recipe=method.recipe,
        training={name: select(examples[name], owner.parts.train) for name, owner in owners.clients.items()},
        testing={name: select(examples[name], owner.parts.test) for name, owner in everybody.items()},
        initial=method.init(setting).tensors["all"],
    )


def released(code: Path, given: Task, rounds: int) -> Iterator[Accuracies]:
    """The accuracies that the released code reaches after each round, from the initial gate on."""
    script = load(code, given.setting)
    server = script.ClipModelat("ours", device="cpu")
    server.setselflabel(list(range(len(given.setting.classes))))
    server.initdgatal(in_order(next(iter(given.testing.values()))))
    server.img_adap.load_state_dict(renamed(given.initial))
    clients, arguments = list(given.training), SimpleNamespace(test_envs=[])
    models = [copy.deepcopy(server) for _ in clients]
    yield tested(script, server, given.testing)
    for base in range(rounds):
        for name, model in zip(clients, models, strict=True):
            recipe, draw = given.recipe, given.client(name, base).generator("batches")
            optimiser = torch.optim.Adam(
                model.img_adap.parameters(), recipe.lr, recipe.betas, recipe.eps, recipe.weight_decay
            )
            for _ in range(recipe.epochs):
                script.train(arguments, model, shuffled(given.training[name], recipe, draw), optimiser, "cpu")
        server, models = script.communication(arguments, server, models, [1 / len(clients)] * len(clients))
        yield tested(script, server, given.testing)


def load(code: Path, setting: Setting) -> ModuleType:
    """The released script as a module, with `Frozen` instead of a CLIP of OpenAI's package `clip`."""
    clip = ModuleType("clip")
    vars(clip).update(
        load=lambda *_, **__: (Frozen(setting.texts, setting.scale), None),
        tokenize=lambda number: torch.tensor([[number]]),
    )
    sys.modules["clip"] = clip
    sys.path.insert(0, str(code.absolute()))
    try:
        script = importlib.import_module("methods.fed_at_clip")
    finally:
        sys.path.remove(str(code.absolute()))
    script.clu.get_text_features_list.__defaults__ = ("cpu", False)  # its device is a GPU otherwise
    return script


def renamed(gate: Tensors) -> Tensors:
    """Our gate by the names of the released code."""
    return {f"{LAYERS[name.partition('.')[0]]}.{name.partition('.')[2]}": tensor for name, tensor in gate.items()}


def shuffled(examples: Examples, recipe: Recipe, draw: torch.Generator) -> Iterator[Batch]:
    """The batches of one epoch, in the order in which our client sees them."""
    for chosen in batches(len(examples), recipe, draw):
        yield examples.x[chosen], examples.y[chosen][:, None], examples.y[chosen]


def in_order(examples: Examples) -> Iterator[Batch]:
    yield examples.x, examples.y[:, None], examples.y


def tested(script: Any, server: Any, testing: dict[str, Examples]) -> Accuracies:
    return {name: float(script.test(None, server, in_order(found), "cpu")) for name, found in testing.items()}


def lines(clients: Iterable[str], rows: Sequence[tuple[Accuracies, Accuracies]]) -> Iterator[str]:
    """The table: for each round the means of both codes over the clients and over the held-out domains, in percent."""
    names, held = list(clients), [name for name in rows[0][0] if name not in set(clients)]
    yield f"{'':>5}  {'mean of the clients':^19}  {'held out':^15}  largest"
    yield f"{'round':>5}  {'ours':>9} {'released':>9}  {'ours':>6} {'released':>8}  difference"
    for number, (here, there) in enumerate(rows):
        means = [100 * fmean(found[name] for name in group) for group in (names, held) for found in (here, there)]
        apart = 100 * max(abs(here[name] - there[name]) for name in here)
        yield f"{number:>5}  {means[0]:>9.2f} {means[1]:>9.2f}  {means[2]:>6.2f} {means[3]:>8.2f}  {apart:>10.2f}"


@click.command("released_fedclip", help=__doc__)
@click.option("--code", required=True, type=click.Path(exists=True, path_type=Path), help="The folder `fedclip`.")
@click.option("--rounds", default=20, show_default=True, type=click.IntRange(1))
@click.option("--set", "overrides", multiple=True, metavar="PATH=VALUE", help="A change of experiments/demo.yaml.")
def main(code: Path, rounds: int, overrides: tuple[str, ...]) -> None:
    logs.setup("error")
    cache = settings.read().cache
    made = planned(overrides, rounds)
    here = ours(made, cache)
    with one_thread():
        given = task(made, cache)
        there = list(released(code, given, rounds))
    click.echo("\n".join(lines(given.training, list(zip(here, there, strict=True)))))


if __name__ == "__main__":
    program(main)
