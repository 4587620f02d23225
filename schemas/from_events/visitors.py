"""Chooses the highest share of zero-shot with which the model for visitors is known to keep every class.

A private run has no such counts, because a choice by exact counts would leak into the model. It mixes nothing.
"""

from collections import defaultdict
from dataclasses import dataclass
from functools import cached_property
from typing import TYPE_CHECKING, NamedTuple

from quorate.schemas.method_profile import profile_of
from quorate.schemas.migrations import behaviours
from quorate.schemas.scores.class_scores import mean_scores
from quorate.schemas.scores.overall import FEWEST_OF_CLASS
from quorate.schemas.scores.visitors import Found, MixCounts, Reason, Visitors
from quorate.schemas.zero_shot_share import ACCURACIES, STEPS, UNMIXED, has_skill, shares

if TYPE_CHECKING:
    from quorate.schemas.from_events.evaluations import Evaluations


class Chosen(NamedTuple):
    """step: the place in `shares`. The others are as in `Visitors`."""

    step: int
    reason: Reason = ""
    limiting: tuple[str, ...] = ()


AS_ASKED = Chosen(STEPS - 1)


@dataclass(frozen=True)
class VisitorsChoice:
    """The model for visitors of one version."""

    evaluations: "Evaluations"
    version: int

    @property
    def share(self) -> float:
        """That of zero-shot."""
        return shares(self._asked)[self._chosen.step]

    def is_main_model(self, *, has_inner_blocks: bool) -> bool:
        """Whether visitors get the main model, although the experiment asks for another one."""
        return self._is_checked and (self._is_private if has_inner_blocks else self._asked > self.share == 0)

    def held_out(self) -> dict[str, float | None]:
        """Return the accuracies of the held-out owners with a lowered share. None: it was not tried there."""
        facts = self.evaluations.facts.get(self.version, {})
        owners = [owner for owner in self.evaluations.held_out if UNMIXED in facts.get(owner, {})]
        if not owners or self._chosen == AS_ASKED:
            return {}
        return {owner: facts[owner].get(ACCURACIES[self._chosen.step]) for owner in owners}

    def for_report(self) -> Visitors | None:
        """Return None if the run has no such model, or is of a kind that checks none."""
        if not (self._is_checked and self.version):
            return None
        step, reason, limiting = self._chosen
        counts = self._counts.items()
        return Visitors(
            share=self.share, asked=self._asked, reason=reason, limiting=limiting,
            lost=tuple(name for name, own in counts if own.is_behind(step)),
            classes={name: Found(images=own.images, main=own.main, visitors=own.mixed[step]) for name, own in counts},
        )  # fmt: skip

    @cached_property
    def _chosen(self) -> Chosen:
        if self._is_checked and not self._counts:
            return Chosen(0, "privacy" if self._is_private else "no counts")
        if not (self._asked and self._may_choose):
            return AS_ASKED
        if not self._has_skill:
            return Chosen(0, "guesses")
        if few := tuple(name for name, own in self._counts.items() if own.units < FEWEST_OF_CLASS):
            return Chosen(0, "few", few)
        for step in range(1, STEPS):
            if lost := tuple(name for name, own in self._counts.items() if not own.bears(step)):
                return Chosen(step - 1, "loses", lost)
        return AS_ASKED

    @cached_property
    def _counts(self) -> dict[str, MixCounts]:
        """Of all classes of the run; empty if no owner has sent any."""
        parts = defaultdict[int, list[MixCounts]](list)
        for task in () if self._is_private else self.evaluations.reported(self.version, "visitors").values():
            for number, counts in task.items():
                parts[int(number)].append(MixCounts.model_validate(counts))
        return {name: MixCounts.total(parts[c]) for c, name in enumerate(self.evaluations.classes)} if parts else {}

    @property
    def _has_skill(self) -> bool:
        known = self.evaluations
        counts = [own for owner, own in known.zero_shot_predictions.items() if owner in known.clients]
        recall = mean_scores(known.classes, counts).recall
        return recall is None or has_skill(recall, len(known.classes))

    @property
    def _is_checked(self) -> bool:
        """A stored run keeps the model that it has delivered."""
        has_only_main = profile_of(self.evaluations.method).tunes_tower or self._model.get("standardise")
        has_one = self._asked or (self._model.get("inner_blocks") and not has_only_main)
        is_new = not behaviours.lacks_visitor_counts(self.evaluations.code_version)
        return bool(has_one and self._may_choose and (is_new or self._counts))

    @property
    def _may_choose(self) -> bool:
        return self.evaluations.objective == "single_label" and not self.evaluations.spec.get("all_images")

    @property
    def _is_private(self) -> bool:
        return bool(self.evaluations.experiment.get("privacy"))

    @property
    def _asked(self) -> float:
        return float(self._model.get("zero_shot_for_visitors", 0.0))

    @property
    def _model(self) -> dict[str, float]:
        return dict(self.evaluations.experiment.get("model", {}))
