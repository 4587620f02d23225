"""Collects the participants of a run and the accuracy of its versions from its events."""

from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass
from typing import Any

from quorate.schemas.causes import Stop
from quorate.schemas.early_model import EarlyModel
from quorate.schemas.events import EARLY, DeferredEvent, first
from quorate.schemas.from_events._questions import Answers
from quorate.schemas.from_events.visitors import VisitorsChoice
from quorate.schemas.messages import ALL, VISITORS
from quorate.schemas.method_profile import profile_of
from quorate.schemas.names import reading
from quorate.schemas.objective import Objective
from quorate.schemas.privacy import keeps_scores
from quorate.schemas.report import Accuracies, HeldOut, ScoredWith
from quorate.schemas.run_records import Event
from quorate.schemas.scores._paired import FOLD_FACTOR
from quorate.schemas.scores.benefit import Benefit
from quorate.schemas.scores.class_changes import ClassChanges
from quorate.schemas.scores.class_scores import (
    Cell,
    ClassScores,
    Predictions,
    Scores,
    add_up,
    class_scores,
    mean_scores,
    named_score,
    pooled_histograms,
)
from quorate.schemas.scores.histograms import ROC_CORNER
from quorate.schemas.scores.intervals import effective_size
from quorate.schemas.scores.thresholds import Decisions, ThresholdTest, decisions
from quorate.schemas.scores.untested import SiteTest


def mean(values: Collection[float]) -> float | None:
    """The mean, or None without values."""
    return sum(values) / len(values) if values else None


@dataclass(frozen=True)
class Evaluation:
    """The known accuracies of one version, 0 to 1. domains: the mean over the training clients of each domain."""

    version: int
    clients: Mapping[str, float]
    held_out: Mapping[str, float]
    domains: Mapping[str, float]


class EarlyStart:
    """Follows a run that has begun without some sites, to tell which of its versions lack them.

    joined: by site, the version after which it joined. first_version: from which the training has started anew.
    held: the versions at which the run went on hold. delivered: the one that waits only for its verdict.
    is_own_copy: the events are those that a site has kept of one version.
    """

    def __init__(self, events: Iterable[Event] = ()) -> None:
        self.deferred = DeferredEvent()
        self.joined: dict[str, int] = {}
        self.held: set[int] = set()
        self.delivered: int | None = None
        self.first_version = 0
        self.has_ended = self.is_own_copy = False
        for event in events:
            self.add(event)

    def add(self, event: Event) -> None:
        """Take in the next event. Raises ConfigError if it is damaged."""
        match event.event:
            case "started":
                self.is_own_copy = bool(event.facts.get("site"))
            case "deferred":
                self.deferred = first([event], DeferredEvent)
            case "joined":
                self.joined.setdefault(event.facts.get("site", ""), event.version)
            case "stopped" if event.facts.get("cause") == Stop.ON_HOLD:
                self.held.add(event.version)
            case "closed" if event.facts.get("starts_anew"):
                self.first_version = event.version
            case "evaluated" if EARLY in event.facts:
                self.delivered = event.version
            case "finished":
                self.has_ended = event.facts.get("status") != "unfinished"

    def lacks(self, version: int) -> tuple[str, ...]:
        """The deferred sites that could not yet train for a version."""
        if self._precedes_restart(version):
            return self.deferred.sites
        return tuple(site for site in self.deferred.sites if self.joined.get(site, version) >= version)

    def model_at(self, version: int) -> EarlyModel | None:
        """What makes a version an early model. None if it is untrained, or lacks only what the final one lacks too."""
        lacks, uses_half = self.lacks(version), self.deferred.uses_half and self._precedes_restart(version)
        is_delivered = version == self.delivered and version not in self.held and not uses_half
        goes_on = not (self.has_ended or is_delivered)
        is_outdone = goes_on or self.is_own_copy or not self.joined.keys().isdisjoint(lacks)
        if version in (0, self.first_version) or not (uses_half or (lacks and is_outdone)):
            return None
        return EarlyModel(lacks=lacks, uses_half=uses_half, run_goes_on=goes_on)

    def _precedes_restart(self, version: int) -> bool:
        return self.deferred.restarts and not 0 < self.first_version <= version


class Evaluations:
    """Collects participants and accuracies from events.

    clients: numbers of images of each training client. domains: by client or held-out owner. accuracies: by version and
    owner, None if an owner did not report one. zero_shot: of the frozen backbone. examples: numbers of test images.
    zero_shot_tail: accuracy on the test images of each client's rare classes, and their number.
    classes: their names. predictions, zero_shot_predictions: of each owner whose worker reports them.
    facts: all that was reported, by version and owner. spec: the keys of `evaluate` in the `experiment`.
    keeps_scores: the run is on sites, and its privacy keeps all scores there.
    sites: all that were asked to take part; none in a site's own copy, which knows nothing of the others.
    refused: the reason of each site that has neither joined nor been invited again since.
    start_differs: why the run cannot be compared with the model of `start_from`; empty if it can.
    has_other_settings: that model needs its own settings, so only its own method can score it.
    earlier_thresholds: those of that model, by label. class_changes: what has become of its classes.
    tests: as in the event `described`. early_start: which versions lack the sites that were not ready.
    variants: those that a round has changed, and the adapters of the owners if these differ.
    personal_models, untrained_shared: as in the event `started`.
    """

    def __init__(self, events: Iterable[Event] = ()) -> None:
        self.clients: dict[str, Mapping[str, int]] = {}
        self.held_out: set[str] = set()
        self.domains: dict[str, tuple[str, ...]] = {}
        self.accuracies: dict[int, dict[str, float | None]] = {}
        self.zero_shot: dict[str, float] = {}
        self.examples: dict[str, float] = {}
        self.zero_shot_tail: dict[str, tuple[float, float]] = {}
        self.classes: tuple[str, ...] = ()
        self.predictions: dict[int, dict[str, Predictions]] = {}
        self.zero_shot_predictions: dict[str, Predictions] = {}
        self.facts: dict[int, dict[str, Mapping[str, Any]]] = {}
        self.experiment: Mapping[str, Any] = {}
        self.spec: Mapping[str, Any] = {}
        self.method = ""
        self.code_version = ""
        self.sites: set[str] = set()
        self.refused: dict[str, str] = {}
        self.keeps_scores = self.personal_models = self.untrained_shared = False
        self.start_differs = ""
        self.has_other_settings = False
        self.earlier_thresholds: dict[str, float] = {}
        self.tests: dict[str, SiteTest] = {}
        self.class_changes = ClassChanges()
        self.early_start = EarlyStart()
        self.variants: set[str] = set()
        self.last_complete = -1
        for event in events:
            self.add(event)

    def add(self, event: Event) -> Evaluation | None:
        """Add an event. Returns the evaluation that it completes, unless a later version has a complete one."""
        facts = event.facts
        self.early_start.add(event)
        if event.event == "started":
            self.experiment = experiment = facts.get("experiment", {})
            self.spec, self.method = experiment.get("evaluate", {}), experiment.get("method", {}).get("name", "")
            self.code_version = facts.get("code_version", "")
            self.personal_models = bool(facts.get("personal_models")) or profile_of(self.method).has_personal_models
            self.untrained_shared = bool(facts.get("untrained_shared"))
            self.keeps_scores = bool(experiment.get("sites")) and keeps_scores(experiment)
            self.sites = set() if facts.get("site") else set(experiment.get("sites") or ())
        if event.event == "invited":
            self.sites.update(facts.get("sites", ()))
            self.refused = {site: why for site, why in self.refused.items() if site not in facts.get("sites", ())}
        if event.event == "refused":
            self.refused[facts.get("site", "")] = facts.get("reason", "")
        if event.event == "continued":
            self.start_differs = facts.get("differs", "")
            self.has_other_settings = facts.get("other_settings", False)
            self.class_changes = ClassChanges.model_validate(facts.get("class_changes", {}))
            self.earlier_thresholds = {reading(name): p for name, p in facts.get("thresholds", {}).items()}
        if event.event == "closed":
            self.variants.update(facts.get("changed", ()))
        if event.event in ("described", "joined"):
            self.refused.pop(facts.get("site", ""), None)
            self.variants.update(facts.get("adapters", {}).values())
            self.clients |= facts["clients"]
            self.held_out |= set(facts["held_out"])
            self.domains |= {name: tuple(domains) for name, domains in facts.get("domains", {}).items()}
            self.classes = tuple(facts.get("classes", self.classes))
            self.tests |= {site: SiteTest.model_validate(test) for site, test in facts.get("tests", {}).items()}
        return self._add_scores(event) if event.event in ("evaluated", "unevaluated") else None

    def _add_scores(self, event: Event) -> Evaluation | None:
        facts, owner = event.facts, str(event.client)
        # A missing evaluation is recorded when the loop gives up on it. By then the run may have newer versions.
        version = event.version if event.event == "evaluated" else int(facts.get("base", event.version))
        accuracies, predictions = self.accuracies.setdefault(version, {}), self.predictions.setdefault(version, {})
        if event.event == "evaluated":
            self.facts.setdefault(version, {})[owner] = facts
            accuracies.pop(owner, None)
            predictions.pop(owner, None)
        accuracies.setdefault(owner, facts.get("accuracy"))
        for name, values in (("zero_shot", self.zero_shot), ("examples", self.examples)):
            if name in facts:
                values[owner] = facts[name]
        self.zero_shot_tail |= _tails({owner: facts}, "tail_zero_shot")
        for name, counts in (("predictions", predictions), ("zero_shot_predictions", self.zero_shot_predictions)):
            if name in facts:
                counts[owner] = Predictions.model_validate(facts[name])
        if version < self.last_complete or not self._is_complete(accuracies):
            return None
        self.last_complete = version
        return self.at(version)

    def _is_complete(self, accuracies: Mapping[str, float | None]) -> bool:
        if not self.clients or len(accuracies) < len(self.clients) + len(self.held_out):
            return False
        return {*self.clients, *self.held_out} <= accuracies.keys()

    def forget_before(self, version: int) -> None:
        """Delete the accuracies of older versions, to save memory while a long run is monitored."""
        self.accuracies = {v: accuracies for v, accuracies in self.accuracies.items() if v >= version}
        self.facts = {v: facts for v, facts in self.facts.items() if v >= version}
        self.predictions = {v: predictions for v, predictions in self.predictions.items() if v >= version}

    def known_at(self, version: int) -> dict[str, float]:
        """The known accuracies of clients and held-out owners at a version."""
        known = self.accuracies.get(version, {}) | VisitorsChoice(self, version).held_out()
        return {owner: accuracy for owner, accuracy in known.items() if accuracy is not None}

    def scored_with(self, version: int) -> ScoredWith:
        """The models of the owners. Where visitors have a variant, `all` is only that of owners without one yet."""
        if self.personal_models:
            return "joint" if self.spec.get("all_images") else "personal"  # an evaluation takes the shared model
        if len(self.variants - ({ALL, VISITORS} if VISITORS in self.variants else set())) > 1:
            return "variants"
        return "personal" if ":" in self.method and self.reported(version, "no_shared_model") else "joint"

    def zero_shot_share(self, version: int | None = None) -> float:
        """That of the model for visitors, by default at the last evaluated version."""
        return VisitorsChoice(self, max(self.facts, default=0) if version is None else version).share

    def site_of(self, owner: str) -> str:
        """The site that an owner is named after; empty for a simulated one."""
        while owner and owner not in self.sites:
            owner = owner.rpartition(".")[0]
        return owner

    def silent_sites(self) -> set[str]:
        """The sites that have no owner in a run that has begun."""
        return self.sites - set(map(self.site_of, (*self.clients, *self.held_out))) if self.clients else set()

    def unscored(self, version: int) -> list[str]:
        """The owners with test images and the silent sites that have not evaluated a version, if that was due."""
        if self.keeps_scores or version not in self.accuracies:
            return []
        tested = {name for name, split in self.clients.items() if split.get("test") or _tested_in_folds(split)}
        tested |= self.held_out & self.accuracies[version].keys()  # their numbers of images are not on record
        return sorted((tested | self.silent_sites()) - self.facts.get(version, {}).keys())

    def left_out(self, version: int) -> tuple[str, ...]:
        """Those of them that the mean accuracy lacks; none if there is no mean."""
        unscored = self.unscored(version) if self.reported(version, "accuracy") else []
        return tuple(name for name in unscored if name not in self.held_out)

    def at(self, version: int) -> Evaluation:
        """The known accuracies of a version, sorted by name."""
        known = dict(sorted(self.known_at(version).items()))
        clients = {owner: a for owner, a in known.items() if owner in self.clients}
        by_domain: dict[str, list[float]] = {}
        for client, accuracy in clients.items():
            for domain in self.domains.get(client, ()):
                by_domain.setdefault(domain, []).append(accuracy)
        return Evaluation(
            version=version,
            clients=clients,
            held_out={owner: a for owner, a in known.items() if owner in self.held_out},
            domains={domain: sum(values) / len(values) for domain, values in sorted(by_domain.items())},
        )

    def validation(self, version: int) -> float | None:
        """The mean accuracy of the clients on their validation images."""
        return mean([own["validation"] for own in self.facts.get(version, {}).values() if "validation" in own])

    @property
    def cross_validated(self) -> tuple[str, ...]:
        """The clients that are tested on their folds."""
        splits = sorted(self.clients.items())
        return tuple(name for name, split in splits if _tested_in_folds(split) and not split.get("test"))

    @property
    def objective(self) -> Objective:
        """That of the experiment."""
        objective: Objective = self.experiment.get("objective", "single_label")
        return objective

    @property
    def takes_turns(self) -> bool:
        """Whether each arrival starts a new task, so that versions close without healthy owners too."""
        return bool(self.experiment.get("rounds", {}).get("refill") == "at_arrival")

    @property
    def score(self) -> str:
        """What picks the best version."""
        return str(self.spec.get("score", "accuracy"))

    def validation_score(self, version: int) -> float | None:
        """That score on the validation images."""
        if self.score == "accuracy":
            return self.validation(version)
        return named_score(self.score, self._of_validation(version))

    def benefit(self, version: int) -> Benefit | None:
        """The federation against each owner alone; None if nobody has compared them at this version."""
        return Answers(self, version).benefit()

    def grouped_pairs(self, version: int, owner: str) -> float:
        """How many pairs of an owner's test images belong to one group, or are copies."""
        return max(0.0, float(self.facts.get(version, {}).get(owner, {}).get("grouped_pairs", 0.0)))

    def test_images(self, owners: Iterable[str]) -> dict[str, int]:
        """The numbers of test images of those of the owners that have some."""
        return {owner: int(n) for owner in owners if 1 <= (n := self.examples.get(owner, 0)) <= 2**53}

    def units(self, version: int, images: Mapping[str, int]) -> float:
        """How many independent images the test of these owners is worth. images: as from `test_images`."""
        pairs = sum(self.grouped_pairs(version, owner) for owner in images)
        return effective_size(sum(images.values()), pairs) / (FOLD_FACTOR if self.cross_validated else 1)

    def reported(self, version: int, fact: str) -> dict[str, Any]:
        """A fact of each training client that has reported it."""
        owners = self.facts.get(version, {})
        return {owner: facts[fact] for owner, facts in owners.items() if owner in self.clients and fact in facts}

    def without_recalls(self, version: int) -> list[str]:
        """In a run on captions, the training clients that have reported only an accuracy."""
        scored = self.reported(version, "accuracy") if self.objective == "captions" else {}
        return sorted(scored.keys() - self.reported(version, "recalls").keys())

    def has_recalls(self, version: int) -> bool:
        """Whether all scored training clients have reported recalls."""
        recalls = self.reported(version, "recalls")
        return bool(recalls) and recalls.keys() == self.reported(version, "accuracy").keys()

    def _of_validation(self, version: int) -> list[Predictions]:
        return [Predictions.model_validate(p) for p in self.reported(version, "validation_predictions").values()]

    def class_scores(self, version: int) -> tuple[ClassScores, ...]:
        """The scores of each class over the test images of all training clients; none where they are unknown."""
        classes = class_scores(self.classes, self._of_clients(version), self._zero_shot(version))
        if not (classes and self.spec.get("thresholds")):
            return classes
        chosen = zip(classes, self.decisions(version), strict=True)
        return tuple(c.model_copy(update={"threshold": decided.scores}) for c, decided in chosen)

    def decisions(self, version: int) -> list[Decisions]:
        """What the threshold of each class gives; nothing if the model has no thresholds.

        A run that only scores an earlier model takes the thresholds of that.
        """
        mode, names = self.spec.get("thresholds"), map(reading, self.classes)
        earlier = {c: self.earlier_thresholds[name] for c, name in enumerate(names) if name in self.earlier_thresholds}
        if mode == "auto":
            score = ROC_CORNER if self.score == "accuracy" else self.score
            return decisions(score, len(self.classes), self._threshold_tests(version), earlier)
        if not (mode or (earlier and self.spec.get("all_images"))):
            return []
        validation, test = self._of_validation(version), self._of_clients(version)
        tests = [ThresholdTest.model_construct(validation=pooled_histograms(validation), test=pooled_histograms(test))]
        return decisions(self.score, len(self.classes), tests, {} if mode else earlier)

    def _threshold_tests(self, version: int) -> list[ThresholdTest]:
        """Each test as a sum over the tasks that have reported it."""
        tasks = [list(map(ThresholdTest.model_validate, own)) for own in self.reported(version, "thresholds").values()]
        places = range(max(map(len, tasks), default=1))
        return [ThresholdTest.total(own[place] for own in tasks if place < len(own)) for place in places]

    def zero_shot_scores(self, version: int = 0) -> Scores:
        """The means of the class scores of the frozen backbone, for the clients that have evaluated a version."""
        return mean_scores(self.classes, self._zero_shot(version))

    def scores(self, version: int) -> Scores:
        """The means of the class scores."""
        return mean_scores(self.classes, self._of_clients(version))

    def confusion(self, version: int) -> tuple[Cell, ...]:
        """The confusion matrix over the test images of all training clients."""
        return add_up(self._of_clients(version))

    def _zero_shot(self, version: int) -> list[Predictions]:
        clients = [owner for owner in self.predictions.get(version, {}) if owner in self.clients]
        return list(_of_all(self.zero_shot_predictions, clients).values())

    def _of_clients(self, version: int) -> list[Predictions]:
        return [p for owner, p in self.predictions.get(version, {}).items() if owner in self.clients]

    def report(self, version: int) -> Accuracies:
        """Accuracies of the frozen backbone and of a version, None where they are unknown."""
        evaluation, clients = self.at(version), sorted(self.clients)
        tails = _tails(self.facts.get(version, {}), "tail")
        return Accuracies(
            zero_shot={c: self.zero_shot.get(c) for c in clients},
            final={c: evaluation.clients.get(c) for c in clients},
            held_out={
                owner: HeldOut(zero_shot=self.zero_shot.get(owner), final=evaluation.held_out.get(owner))
                for owner in sorted(self.held_out)
            },
            mean=mean(evaluation.clients.values()),
            worst=min(evaluation.clients.values(), default=None),
            tail=_tail_accuracy(tails),
            zero_shot_tail=_tail_accuracy(_of_all(self.zero_shot_tail, tails or self.zero_shot_tail)),
        )


def _of_all[T](values: Mapping[str, T], owners: Collection[str]) -> dict[str, T]:
    """The values of exactly these owners, or none: before and after must be about the same images."""
    return {owner: values[owner] for owner in owners} if all(owner in values for owner in owners) else {}


def _tails(owners: Mapping[str, Mapping[str, Any]], fact: str) -> dict[str, tuple[float, float]]:
    return {name: (own[fact], max(0.0, own.get("tail_examples", 0.0))) for name, own in owners.items() if fact in own}


def _tail_accuracy(tails: Mapping[str, tuple[float, float]]) -> float | None:
    """The accuracy on the images of all owners together. tails: of each, its accuracy and its number of images."""
    images = sum(count for _, count in tails.values())
    return sum(accuracy * count for accuracy, count in tails.values()) / images if images else None


def _tested_in_folds(split: Mapping[str, int]) -> bool:
    return split.get("cross_validated", 0) > split.get("unscored", 0)
