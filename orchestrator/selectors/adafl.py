"""Attention: clients whose models end far from the merged one are asked more often, and later rounds ask more."""

from collections.abc import Iterator, Mapping, Sequence
from random import Random
from typing import Annotated, Any, Literal

from pydantic import Field, PositiveInt

from quorate.compute.tensors import Tensors, norm
from quorate.learning.orchestrator_plugins import Selector
from quorate.learning.unused_params import unused
from quorate.orchestrator.selectors._weighted_draw import draw
from quorate.schemas.base import Frozen
from quorate.schemas.experiment import Experiment

Share = Annotated[float, Field(gt=0, le=1)]


class AdaFL(Selector):
    """Asks owners with the probability of their attention score, and a fraction of all that grows in stages.

    Scores p start as the owners' shares of all images and sum to 1. After a version, for the counted owners S:
    p_k <- alpha p_k + (1 - alpha) P d_k / sum(d), where P is the sum of p over S and d_k = |delta_k - step| is the
    distance of the owner's model from the merged one; other scores stay. A late update is compared with the version's
    step too, so what the model has moved in the meantime does not count as distance. An owner that sends a far model on
    purpose is asked more often: set `rounds.max_norm`.
    """

    when = (
        "Uploads are expensive, and some owners have rare data. It needs `refill: at_close`. Try `quorate run "
        "stragglers --set 'selector={name: adafl, params: {over: 20, start: 0.5, end: 1.0}}'`."
    )
    costs = (
        "The orchestrator computes a norm of each counted update, which it has read anyway. Early versions are made of "
        "few updates, so they are noisy. Owners that are asked more often work more: the ledger shows which."
    )
    sends = "Nothing more: scores come from the updates. Fewer updates per version while the fraction is small."
    paper = "Chen, Chong, Quek, Dynamic Attention-based Communication-Efficient Federated Learning, arXiv 2108.05765"
    deviations = (
        "the rule for the scores, alpha and the fractions have not been checked against the full paper. "
        "Whether the scores of owners that did not count shrink too was unknown: `mass` offers both",
        "the distance of a late update is its difference from the version's step; the paper has no late updates",
    )
    in_rounds = True

    class Params(Frozen):
        """alpha: memory; with 1, scores never change. start, end: the first and last fraction of owners asked.

        stages: equally long steps from one to the other. over: the number of versions in which they are taken; use the
        run's number of versions. mass: `renormalise` also shrinks the scores of owners that are not asked (P = 1).
        """

        alpha: float = Field(default=0.9, ge=0, le=1)
        start: Share = 0.1
        end: Share = 0.5
        stages: PositiveInt = 5
        over: PositiveInt = 100
        mass: Literal["preserve", "renormalise"] = "preserve"

    def __init__(self, params: Params) -> None:
        self.params = params
        self.scores: dict[str, float] = {}
        self.merges = 0

    def param_warnings(self, experiment: Experiment) -> Iterator[str]:
        """Of a fraction that never grows, and of scores that never change."""
        p, versions = self.params, experiment.rounds.versions
        if p.start == p.end:
            yield from unused(p, "stages", "over", because="start and end are equal")
        elif p.stages == 1:
            yield from unused(p, "end", "over", because="there is only one stage")
        elif versions > 1 and (versions - 1) * p.stages < p.over:
            yield f"over is {p.over}, so the run ends before the fraction of owners grows (set over: {versions})"
        if p.alpha == 1:
            yield from unused(p, "mass", because="alpha is 1")

    def owner_count_warnings(self, owners: int, in_flight: int) -> Iterator[str]:
        """Of fractions that all give the same number of owners, and of a run that leaves no choice."""
        p = self.params
        first, last = (min(in_flight, max(1, round(share * owners))) for share in (p.start, p.end))
        if first == last == owners:
            yield "selector adafl has no effect, because every owner is asked (lower selector.params.start)"
        elif first == last and p.start != p.end and p.stages > 1:
            cure = "raise rounds.in_flight" if last == in_flight else "raise it"
            yield f"selector.params.end has no effect, because every stage asks {last} of {owners} owners ({cure})"

    def meet(self, sizes: Mapping[str, int]) -> None:
        """Give each new client its share of the images as score, and scale the other scores down."""
        total, new = sum(sizes.values()), sorted(set(sizes) - set(self.scores))
        room = 1 - sum(sizes[c] for c in new) / total if total else 1.0
        self.scores = {c: p * room for c, p in self.scores.items()} | {c: sizes[c] / total for c in new}

    def pick(self, free: Sequence[str], budget: int, random: Random) -> list[str]:
        """Free clients, drawn by score: no more than `budget`, and no more than the current fraction of all."""
        names = sorted(free)
        count = min(budget, len(names), self.asked())
        return draw(names, [self.scores.get(c, 0.0) for c in names], count, random)

    def asked(self) -> int:
        """K = max(1, round(C N)) with C of the stage, which never falls."""
        p, stages = self.params, self.params.stages
        stage = min(stages - 1, self.merges * stages // p.over)
        fraction = p.start if stages == 1 else p.start + (p.end - p.start) * stage / (stages - 1)
        return max(1, round(fraction * len(self.scores)))

    def observe(self, updates: Mapping[str, Tensors], step: Tensors) -> None:
        """Update the scores. updates: float32 deltas by client. step: what the model has moved."""
        self.merges += 1
        away = {c: norm({k: u[k] - step[k] for k in u if k in step}) for c, u in updates.items() if c in self.scores}
        total, alpha, preserves = sum(away.values()), self.params.alpha, self.params.mass == "preserve"
        mass = sum(self.scores[c] for c in away) if preserves else 1.0
        for client, distance in away.items() if total else ():
            self.scores[client] = alpha * self.scores[client] + (1 - alpha) * mass * distance / total
        if total and not preserves:
            whole = sum(self.scores.values())
            self.scores = {c: p / whole for c, p in self.scores.items()}

    def dump(self) -> dict[str, Any]:
        """Scores, and the number of versions so far."""
        return {"scores": dict(sorted(self.scores.items())), "merges": self.merges}

    def load(self, state: Mapping[str, Any]) -> None:
        """Restore a dumped state; it is empty at the start of a run."""
        self.scores = {str(c): float(p) for c, p in state.get("scores", {}).items()}
        self.merges = int(state.get("merges", 0))
