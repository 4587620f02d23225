"""Answers the questions of the verdict from what the owners have reported of one version."""

from collections import defaultdict
from collections.abc import Mapping
from functools import cached_property
from typing import TYPE_CHECKING, Any

from quorate.schemas.events import EARLY
from quorate.schemas.method_profile import profile_of
from quorate.schemas.scores._paired import (
    BY_AUC,
    RISK_OF_DETAILS,
    RISK_OF_MEANS,
    Asked,
    Paired,
    difference,
    quantile,
    shared,
    tested,
)
from quorate.schemas.scores.benefit import Baselines, Benefit, Change, Gain, OverallGain, Question
from quorate.schemas.scores.class_scores import Predictions, class_scores, class_totals
from quorate.schemas.scores.intervals import Z, effective_size
from quorate.schemas.scores.overall import has_lost

if TYPE_CHECKING:
    from quorate.schemas.from_events.evaluations import Evaluations

UNREPORTED = "no owner has reported it for this version"
NOT_RECORDED = "the run has not recorded it"
SCORES_KEPT = "with this privacy, the sites keep their scores"
OTHER_CLASSES = (
    "no owner has scored both models on a class that both know (that needs test images of such a class, and at a "
    "site scores per class)"
)
OTHER_SETTINGS = "no site has scored it (it has other settings, so a site needs a policy that allows its method)"
NO_RECALLS = "{} has sent no recalls (that needs enough test images for a site's min_count)"
NO_TEST = "the owners that train have no test images"
NO_TIME = "the owners had no time for it; raise rounds.deadline_s"
NOT_ARRIVED = "the owners' comparisons have not arrived"
FEW_OWN_MODELS = "fewer than two owners have sent their own model in time (sites need share_own_model: true)"


class Answers:
    """All comparisons at a version. They share the risk of 5 %, so each interval depends on how many there are.

    by_auc: those of several labels by their mean AUC, in place of those by accuracy.
    _first: the question that `Baselines` and personal models are about.
    _has_variants: then nobody has scored an owner's variant on the images of all others, as the third question needs.
    """

    def __init__(self, evaluations: "Evaluations", version: int, *, by_auc: bool = False) -> None:
        self.evaluations, self.version, self.by_auc = evaluations, version, by_auc
        self.experiment, self.spec = evaluations.experiment, evaluations.spec
        self.is_balanced = evaluations.score != "accuracy"
        self.has_captions = evaluations.objective == "captions"
        self.without_recalls = evaluations.without_recalls(version)
        baselines = {} if self.without_recalls else self._reported("baselines")
        self.baselines = {owner: Baselines.model_validate(b) for owner, b in baselines.items()}
        self._with_baseline_only = baselines.keys() - self._reported("comparisons").keys()
        self._first: Asked = "equal_classes" if self.is_balanced else "own_images"
        self._has_variants = evaluations.scored_with(version) == "variants"

    def benefit(self) -> Benefit | None:
        """The federation against each owner alone; None if nobody has compared them."""
        if not self.baselines or (self.has_captions and len(self.evaluations.clients) == 1):
            return None
        evaluations = self.evaluations
        personal = self.question("personal") if "personal" in self._pairs else None
        asked: Asked = "personal" if personal else self._first
        gained, owners = self.question(asked), dict(sorted(self.baselines.items()))
        predictions = {o: Predictions.model_validate(p) for o, p in self._reported("personal_predictions").items()}
        together = class_scores(evaluations.classes, list(predictions.values()))
        return Benefit(
            baseline=evaluations.method if profile_of(evaluations.method).baseline else "",
            balanced=self.is_balanced,
            overall=self._overall(asked),
            mean=Gain.of(list(owners.values()), gained.mean),
            clients={name: Gain.of([own], gained.owners.get(name)) for name, own in owners.items()},
            never_found=tuple(c.name for c in together if c.images and not c.recall),
            lost={owner: lost for owner in sorted(predictions) if (lost := self._lost(owner, predictions[owner]))},
            own_images=self.question("own_images"),
            equal_classes=None if self.has_captions else self.question("equal_classes"),
            other_owners=self.question("other_owners"),
            personal=personal,
            counting_images=tuple(sorted(self._with_baseline_only)),
        )

    def _overall(self, asked: Asked) -> OverallGain | None:
        """None where only a mean over owners can be known: no AUC, recall or balanced accuracy adds up over them."""
        is_whole = self._pairs.get(asked, {}).keys() == self._reported("accuracy").keys()
        if self.is_balanced or self.evaluations.objective != "single_label" or not (is_whole and asked in self._pairs):
            return None
        parts = self._parts(asked)
        found = difference(parts, Z, by_images=True)
        images = sum(part.images for part in parts)
        return OverallGain(images=images, alone=found.before, joined=found.after, gain=tested(parts)[0])

    def _parts(self, asked: Asked) -> list[Paired]:
        """The owners' answers as they enter a mean."""
        pairs = self._pairs[asked]
        return [shared(pair, min(len(pairs), self._sharing.get(name, 1))) for name, pair in pairs.items()]

    def _lost(self, owner: str, personal: Predictions) -> tuple[str, ...]:
        """The classes that an owner's personal model finds clearly less often than the joint model."""
        joint = self.evaluations.predictions.get(self.version, {}).get(owner, Predictions())
        (images, _, before), found = class_totals([joint]), class_totals([personal])[2]
        worth = {c: effective_size(n, joint.grouped_pairs.get(c, 0)) / n for c, n in images.items() if n}
        classes = enumerate(self.evaluations.classes)
        return tuple(name for c, name in classes if c in worth and has_lost(found[c], before[c], worth[c]))

    def earlier(self, asked: Asked = "earlier") -> Question | None:
        """This version against the earlier model; None unless the run has started from another one."""
        if not (self.experiment.get("start_from") and self.version):
            return None
        differs = self.evaluations.start_differs
        return Question(not_asked=differs) if differs else self.question(asked)

    def tuning(self) -> Question | None:
        """This version against the frozen probe; None unless an owner has compared them."""
        return self.question("probe") if "probe" in self._pairs else None

    def change(self) -> Change | None:
        """As `earlier`, with the classes."""
        if (earlier := self.earlier()) is None:
            return None
        facts = dict(earlier) | dict(self.evaluations.class_changes)
        if self.evaluations.start_differs:
            return Change(**facts)
        names, z = self.evaluations.classes, self._z_of_details
        sharing = max(self._sharing.values(), default=1)
        classes = {
            names[c]: difference([shared(part, sharing) for part in parts], z, by_images=True)
            for c, parts in sorted(self._classes.items())
        }
        untested = tuple(name for name in names if name not in classes) if classes else ()
        return Change(**facts, classes=classes, untested=untested)

    def why_not_compared(self) -> str:
        """Why none of the three questions was asked; empty if one was, or if the experiment is unknown."""
        if self.baselines or not self.experiment:
            return ""
        reasons = {
            SCORES_KEPT: self.evaluations.keeps_scores,
            NO_RECALLS.format(*self.without_recalls, ""): self.without_recalls,
            "evaluate.alone is false": not (self.spec.get("alone", True) or self.spec.get("personal")),
            "evaluate.final is false": not self.spec.get("final", True),
            NO_TEST: self._has_no_test,
            NO_TIME: self._reported("alone_overdue"),
            NOT_ARRIVED: self._reported(EARLY),
        }
        return _first_true(reasons)

    def question(self, asked: Asked) -> Question:
        """The answer of all owners together, and of each."""
        pairs = self._pairs.get(asked)
        if not pairs:
            return Question(not_asked=self._why_not(asked))
        mean = difference(self._parts(asked), quantile(RISK_OF_MEANS, len(self._pairs)))
        owners = {name: difference([pair], self._z_of_details) for name, pair in pairs.items()}
        models = max(pair.models for pair in pairs.values())
        return Question(mean=mean, owners=owners if len(pairs) > 1 else dict.fromkeys(pairs, mean), models=models)

    def _why_not(self, asked: Asked) -> str:
        experiment, is_new = self.experiment, len(self._with_baseline_only) < len(self.baselines)
        reasons: dict[str, object] = {SCORES_KEPT: self.evaluations.keeps_scores}
        reasons[NOT_ARRIVED] = not self.baselines and self._reported(EARLY)
        reasons[NOT_RECORDED] = self.baselines and not is_new
        if self.by_auc and asked != "earlier" and (reason := self.why_not_compared()):
            return reason
        if asked in ("earlier", "recall_earlier"):
            reasons[NO_TEST] = self._has_no_test
            reasons[OTHER_CLASSES] = self.evaluations.class_changes.has_other_classes and self._reported("accuracy")
            reasons[OTHER_SETTINGS] = self.evaluations.has_other_settings and experiment.get("sites")
        if asked == "equal_classes":
            reasons["evaluate.per_class is false"] = not self.spec.get("per_class", True)
            reasons["the sites' policies withhold scores per class"] = self._reported("balanced_withheld")
        if asked == "other_owners":
            is_protected = experiment.get("privacy") or experiment.get("secure_aggregation")
            reasons["there is only one owner"] = (
                max(len(self.evaluations.clients), len(experiment.get("sites") or ())) < 2
            )
            reasons["this method gives each owner another model"] = self._reported("no_shared_model")
            reasons["the owners have different variants of the model"] = self._has_variants
            reasons["with masks or privacy, no site sends its own model"] = experiment.get("sites") and is_protected
            reasons["with captions, no site sends its own model"] = experiment.get("sites") and self.has_captions
            reasons[FEW_OWN_MODELS] = experiment.get("sites")
        reasons[NO_TIME] = self._reported("alone_overdue")
        reasons["no two owners have the same joint model"] = asked == "other_owners"
        return _first_true(reasons)

    @property
    def _has_no_test(self) -> bool:
        evaluations = self.evaluations
        is_empty = {split.get("test") for split in evaluations.clients.values()} == {0}
        return is_empty and not (evaluations.cross_validated or self._reported("accuracy"))

    @cached_property
    def _pairs(self) -> dict[Asked, dict[str, Paired]]:
        """By question and owner. A question that nobody has answered is missing."""
        answers: dict[str, Mapping[Asked, Any]] = self._reported("comparisons")
        answers |= {owner: self._from_baselines(owner) for owner in self._with_baseline_only}
        questions = {by_auc: asked for asked, by_auc in BY_AUC.items()}
        pairs = defaultdict[Asked, dict[str, Paired]](dict)
        for owner, answered in sorted(answers.items()):
            for asked, pair in answered.items():
                if (asked in questions) == self.by_auc:
                    pairs[questions.get(asked, asked)][owner] = Paired.model_validate(pair)
        return {asked: own for asked, own in pairs.items() if not (asked == "other_owners" and self._has_variants)}

    @cached_property
    def _classes(self) -> dict[int, list[Paired]]:
        """The earlier model and this one on the images of each class, as each task has reported them."""
        classes = defaultdict[int, list[Paired]](list)
        for _, changes in sorted(self._reported("class_changes").items()):
            for number, pair in changes.items():
                classes[int(number)].append(Paired.model_validate(pair))
        return {number: parts for number, parts in classes.items() if number < len(self.evaluations.classes)}

    @cached_property
    def _sharing(self) -> dict[str, int]:
        """For each owner that shares test groups with others, the most owners that test on one of its groups."""
        most = max(1, len(self.evaluations.clients))
        return {owner: int(min(max(1, count), most)) for owner, count in self._reported("owners_per_group").items()}

    @cached_property
    def _z_of_details(self) -> float:
        classes = 0 if self.by_auc else len(self._classes)
        return quantile(RISK_OF_DETAILS, sum(map(len, self._pairs.values())) + classes)

    def _from_baselines(self, owner: str) -> dict[Asked, Paired]:
        """For an owner whose stored facts have only its baseline. Each image counts as a unit.

        With a personal model it reports no variance for the joint one, so that gets the largest that is possible.
        """
        own, images = self.baselines[owner], int(min(max(1.0, self.evaluations.examples.get(owner, 0)), 2**53))
        pair = Paired(before=own.alone, after=own.federation, variance=own.variance, cubes=images**-2, images=images)
        if own.personal is None:
            return {self._first: pair}
        differing = min(own.alone + own.joint, 2 - own.alone - own.joint)
        joint = pair.model_copy(update={"after": own.joint, "variance": differing / images})
        return {self._first: joint, "personal": pair}

    def _reported(self, fact: str) -> dict[str, Any]:
        return self.evaluations.reported(self.version, fact)


def _first_true(reasons: Mapping[str, object]) -> str:
    return next((reason for reason, is_true in reasons.items() if is_true), UNREPORTED)
