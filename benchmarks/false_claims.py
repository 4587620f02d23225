"""How often a cross-validated run claims a difference where there is none: see docs/reference/measurements.md.

Every simulated run draws new features, and trains `logistic` and the owners' own and personal models again.

The intervals are cautious here. Their doubled variance is needed if two models err independently:
tests/integration/test_verdict_statistics.py has a case in which the usual variance gives more than 5 % false claims.
"""

from collections.abc import Iterator
from dataclasses import dataclass, replace
from pathlib import Path

import click
import numpy as np
import torch
from torch.nn import functional

from benchmarks import markdown
from quorate.compute.tensors import Tensors
from quorate.data.images import Images
from quorate.data.splitting.owners import Owner
from quorate.data.splitting.run_split import Splitter
from quorate.learning.linear.folds import fold_numbers
from quorate.learning.method import Client, Examples, added
from quorate.learning.methods.logistic import Logistic
from quorate.learning.setting import Setting
from quorate.schemas.experiment import Data, Experiment
from quorate.schemas.from_events.evaluations import Evaluations
from quorate.schemas.messages import ALL
from quorate.schemas.scores.benefit import Benefit
from quorate.workers.execution.resources import select
from quorate.workers.scoring.alone import Alone, compare
from quorate.workers.scoring.owner_scores import Evaluation, joined
from quorate.workers.scoring.scorer import Scorer

DIM, CLASSES, VERSIONS = 32, 2, 12
EXPERIMENT = Experiment.model_validate(
    {"name": "x", "data": {}, "method": {"name": "logistic"}, "use_all_labels": True, "evaluate": {"personal": True}}
)


@dataclass(frozen=True)
class World:
    """Owners with so many patients each, and up to so many frames of a patient. signal: the distance of the classes."""

    owners: int
    patients: int
    most_frames: int
    signal: float


WORLDS = {
    "two owners, labels without signal": World(2, 100, 1, 0.0),
    "the same with groups": World(2, 40, 8, 0.0),
    "one owner, who gains nothing by joining": World(1, 200, 1, 2.0),
    "the same with groups ": World(1, 80, 8, 2.0),
}


@click.command()
@click.option("--runs", default=200)
def main(runs: int) -> None:
    """Print the share of runs in which any interval excludes zero."""
    rows = []
    for name, world in WORLDS.items():
        found = [verdict(world, seed) for seed in range(runs)]
        first = [benefit.own_images.mean for benefit in found if benefit.own_images and benefit.own_images.mean]
        spread, margin = np.std([mean.gain for mean in first]), np.mean([mean.margin or 0.0 for mean in first])
        figures = (np.mean([claims(benefit) for benefit in found]), np.mean([m.gain for m in first]), spread, margin)
        rows.append([name.strip(), *(f"{100 * figure:.1f}" for figure in figures)])
        click.echo(rows[-1], err=True)
    click.echo(markdown.table(["", "runs with a claim", "mean gain", "its standard deviation", "margin"], rows))


def claims(benefit: Benefit) -> bool:
    """Whether any interval of a run excludes zero."""
    asked = filter(None, (benefit.own_images, benefit.equal_classes, benefit.other_owners, benefit.personal))
    return any(found.sign for question in asked for found in (question.mean, *question.owners.values()) if found)


def verdict(world: World, seed: int) -> Benefit:
    """The answers of one run."""
    texts = functional.normalize(torch.randn(CLASSES, DIM, generator=torch.Generator().manual_seed(seed)), dim=1)
    setting = Setting(EXPERIMENT, ("a", "b"), texts, 10.0, DIM, "")
    owners = dict(drawn(world, seed))
    method = Logistic(Logistic.Params())
    scorer = Scorer(method, setting, ALL, trained(method, setting, owners))
    alone = [Alone(evaluated(scorer, owner, examples), examples, setting) for owner, examples in owners.items()]
    evaluations = Evaluations()
    evaluations.facts[1] = dict(zip((owner.name for owner in owners), answers(alone), strict=True))
    evaluations.clients = {owner.name: {} for owner in owners}
    benefit = evaluations.benefit(1)
    assert benefit is not None
    return benefit


def drawn(world: World, seed: int) -> Iterator[tuple[Owner, Examples]]:
    """The owners with their folds and features. The frames of a patient share the class and most of their variance."""
    random, count = np.random.default_rng(seed), world.owners * world.patients
    patient = np.repeat(np.arange(count), random.integers(1, world.most_frames + 1, count))
    y = random.integers(CLASSES, size=count)[patient]
    x = 2 + 0.9 * random.normal(size=(count, DIM))[patient] + 0.44 * random.normal(size=(len(y), DIM))
    x[:, 0] += world.signal * y
    images = Images(
        [Path(str(i)) for i in range(len(y))], y, ("all",) * len(y), ("a", "b"),
        clients=tuple(f"owner-{p % world.owners}" for p in patient), groups=tuple(map(str, patient)),
        contents=tuple(f"{i:08}" for i in range(len(y))),
    )  # fmt: skip
    splitter = Splitter(Data(), seed, uses_all_labels=True)
    for owner in splitter.owners(images, splitter.decide(images)[0]).clients.values():
        rows = [int(path.name) for path in owner.images.paths]
        yield owner, Examples(torch.from_numpy(x[rows]).float(), torch.from_numpy(y[rows]))


def trained(method: Logistic, setting: Setting, owners: dict[Owner, Examples]) -> Tensors:
    """The model after all rounds."""
    state, private = method.init(setting), dict[Owner, Tensors]()
    for version in range(VERSIONS):
        total: Tensors = {}
        for owner, examples in owners.items():
            train, val = select(examples, owner.parts.train), select(examples, owner.parts.val)
            client = Client(owner.name, version, setting, state.tensors[ALL], train, val, private.get(owner, {}))
            update = method.train(replace(client, folds=fold_numbers(owner.parts)))
            total, private[owner] = added(total, update.tensors), update.private
        state = method.merge(state, {ALL: total}, 1.0)
    return state.tensors[ALL]


def evaluated(scorer: Scorer, owner: Owner, examples: Examples) -> Evaluation:
    """The joint model on the owner's folds. Zero-shot plays no part here."""
    none = scorer.scored(scorer.model({}), owner, examples, owner.parts.test)
    turns = tuple(scorer.turns(owner, examples, none))
    test = joined([turn.test for turn in turns[1:]]) or none
    return Evaluation(owner, examples.y, none, test, test, turns=turns)


def answers(owners: list[Alone]) -> Iterator[dict[str, object]]:
    """What each owner reports."""
    compared = [compare(alone.joint, alone.features, alone.setting, cached=True) for alone in owners]
    balanced = [[alone.fit(turn, balanced=True).head for turn in alone.joint.tests] for alone in owners]
    for i, (alone, first) in enumerate(zip(owners, compared, strict=True)):
        pairs = first.pairs | alone.answer(balanced[i], balanced=True)
        if others := [[compared[j].heads, balanced[j]] for j in range(len(owners)) if j != i]:
            pairs["other_owners"] = alone.against_others(others)
        yield {"baselines": first.baselines, "comparisons": pairs}


if __name__ == "__main__":
    main()
