"""Evaluates the clients of one task.

Each client's model is scored on its own images. Then come the scores that need several clients, such as the comparison
with models trained alone.
"""

from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, replace
from functools import cached_property
from typing import Any

import structlog
import torch

from quorate.compute.tensors import on_device
from quorate.data.encoding.lazy_images import images_used
from quorate.data.splitting.owners import Owner
from quorate.infra import activity
from quorate.learning.linear.frozen_probe import Probe
from quorate.learning.linear.visitors import can_mix, is_scored_as_visitor
from quorate.learning.pipeline import of_method
from quorate.learning.privacy.private_head import has_rare_class
from quorate.learning.training import one_thread
from quorate.protection.choice import protection_of
from quorate.schemas.disclosure import DOUBT, VISITOR_COUNTS
from quorate.schemas.errors import DataError
from quorate.schemas.experiment import Experiment
from quorate.schemas.messages import ClientResult, ClientSlot
from quorate.schemas.scores._paired import Asked, Paired
from quorate.schemas.scores.central_test import CENTRAL_TEST
from quorate.schemas.scores.noisy import NoisyCounts
from quorate.workers.execution._ready import finite
from quorate.workers.execution.failures import failure_code, is_timeout, public_message, redact_urls
from quorate.workers.execution.task_inputs import TaskInputs
from quorate.workers.scoring import threshold_tests
from quorate.workers.scoring._certifying import choosing_places
from quorate.workers.scoring._copy_search import CopySearch
from quorate.workers.scoring._doubt_sums import with_doubt
from quorate.workers.scoring._label_check import exchanged_labels
from quorate.workers.scoring._questions import Questions
from quorate.workers.scoring.earlier_model import earlier_scorer
from quorate.workers.scoring.owner_scores import Evaluation, Scored, joined, pooled
from quorate.workers.scoring.recalls import CaptionQuestions, long_captions
from quorate.workers.scoring.scorer import Scorer
from quorate.workers.scoring.visitor_counts import VisitorCounts

MOST_COMPARED = 100
"""Of a task with more clients, only a sample answers the three questions. All get their personal models."""

log = structlog.get_logger()


@dataclass(frozen=True)
class Evaluator:
    """Answers one `evaluate` task.

    on_scores: gets the results before the owners fit their own models, which can take long.
    noisy_counts: makes that field of a result.
    """

    inputs: TaskInputs
    on_scores: Callable[[Sequence[ClientResult]], None]
    noisy_counts: Callable[[ClientSlot, Evaluation], NoisyCounts | None] = lambda *_: None

    def evaluate(self) -> list[ClientResult]:
        """The results of all clients, in order, with all scores. Raises store errors and faults of this machine."""
        results, evaluated = dict[str, ClientResult](), dict[str, Evaluation]()
        for slot in self.inputs.task.clients:
            try:
                results[slot.client], evaluated[slot.client] = self._evaluate(slot)
            except DataError as e:  # one owner's unreadable image must not hide the results of the others
                if failure_code(e) != "client" or self.inputs.resources.adds_noise:  # the worker deals with these
                    raise
                results[slot.client] = self._unreadable(slot, e)
        try:
            self._add_joint_scores(evaluated, results)
        except Exception as e:
            if not self.inputs.resources.adds_noise or is_timeout(e) or failure_code(e) != "client":
                raise
            log.error("this site's own scores and models are incomplete", error=f"{type(e).__name__}: {e}")
        return list(results.values())

    @property
    def measures_zero_shot(self) -> bool:
        """At the start, and again at the end for sites that have joined in between. Never without a text tower."""
        return self.inputs.setting.has_text and (self.inputs.age == 0 or self._may_be_last)

    def _evaluate(self, slot: ClientSlot) -> tuple[ClientResult, Evaluation]:
        """Score one client. Returns its result, and the scores of its single images, which stay here."""
        inputs, scorer = self.inputs, self._scorer
        owner = inputs.owner(slot)
        examples, encodes = inputs.examples(owner)
        private, metrics = inputs.read_private(slot)
        activity.report("scoring")
        model = scorer.model(on_device(of_method(private), inputs.device))
        is_new_owner = slot.client in inputs.owners.held_out and slot.client != CENTRAL_TEST
        if is_scored_as_visitor(inputs.setting, is_held_out=is_new_owner):
            model, metrics = scorer.for_visitor(owner, examples, metrics)
        start = self._earlier if slot.client in inputs.owners.clients else None
        with _counting_queries([model, start and start.model({})], metrics):
            test, val = (scorer.scored(model, owner, examples, part) for part in (owner.parts.test, owner.parts.val))
            turns = tuple(scorer.turns(owner, examples, test))
            test = joined([turn.test for turn in turns[1:]]) or test
            earlier = start.tested(owner, examples) if start else None
        if not inputs.resources.site and (sharing := inputs.owners._owners_per_group.get(slot.client)):
            metrics["owners_per_group"] = float(sharing)
        encodes += images_used(examples.x)
        zero_shot, more_encodes = self._zero_shot(owner) if self.measures_zero_shot else (None, 0)
        train = examples.y[torch.from_numpy(owner.parts.train)]
        choosing = choosing_places(owner, inputs.owners, self._experiment)
        test = replace(test, has_rare_class=has_rare_class(inputs.incoming))
        found = Evaluation(owner, train, val, test, zero_shot, earlier, choosing, turns)
        if self._measures_doubt:
            found = replace(found, folds=tuple(scorer.like_delivered(owner, examples)))
        return self._result(slot, found, metrics, encodes + more_encodes), found

    def _zero_shot(self, owner: Owner) -> tuple[Scored, int]:
        """Zero-shot's scores on the owner's tested images, and how many images had to be encoded for them."""
        features, encodes = self.inputs.resources.examples_in_chunks(self.inputs.setting, owner)
        return self._scorer.zero_shot(features, owner.parts.tested), encodes

    def _result(self, slot: ClientSlot, found: Evaluation, metrics: dict[str, float], encodes: int) -> ClientResult:
        per_class = self._experiment.evaluate.per_class
        if self._experiment.objective == "captions":
            metrics = metrics | long_captions(found.owner, self.inputs.setting)
        return ClientResult(
            client=slot.client, metrics=finite(found.metrics()) | metrics, encodes=encodes,
            comparisons=found.change() | self._against_probe(found), noisy_counts=self.noisy_counts(slot, found),
            predictions=found.test.predictions if per_class else None, recalls=found.test.recalls(found.zero_shot),
            zero_shot_predictions=found.zero_shot.predictions if per_class and found.zero_shot else None,
        )  # fmt: skip

    def _against_probe(self, found: Evaluation) -> dict[Asked, Paired]:
        """The comparison with the frozen probe, if the tower was tuned since and the owner trains."""
        inputs, owner = self.inputs, found.owner
        if not (inputs.method.traits.probes and inputs.age > 1 and len(found.train) and len(found.test.y)):
            return {}
        features, _ = inputs.resources.examples_in_chunks(inputs.setting, owner)
        probe = self._scorer.logits(Probe(inputs.incoming, inputs.setting.dim), features, owner.parts.test)
        return {"probe": found.paired(probe.right, found.test.right)}

    def _unreadable(self, slot: ClientSlot, error: DataError) -> ClientResult:
        log.warning("evaluation failed", who=slot.client, error=redact_urls(str(error)))
        failed = public_message(error, self.inputs.resources.site)
        return ClientResult(client=slot.client, failed=failed, unreadable=True)

    @one_thread()
    def _add_joint_scores(self, evaluated: dict[str, Evaluation], results: dict[str, ClientResult]) -> None:
        """Add to the results what needs several clients. The first client's result carries the sums over all."""
        inputs, experiment = self.inputs, self._experiment
        has_classes = experiment.objective != "captions"
        clients = {name: found for name, found in evaluated.items() if name in inputs.owners.clients}
        if has_classes and (first := next(iter(clients), None)):
            results[first] = pooled(results[first], list(clients.values()), experiment.evaluate)
            results[first] = self._with_thresholds(results[first], clients)
            results[first] = self._with_visitors(results[first], clients)
        if has_classes and self._measures_doubt:
            results.update(with_doubt(results, clients, inputs.owners, experiment))
        if found := exchanged_labels(inputs, {name: own.owner for name, own in clients.items()}):
            last = next(reversed(results))  # the run ends with this result
            results[last] = results[last].model_copy(update={"exchanges": found})
        self._compare(clients, results)
        if self._may_be_last:
            CopySearch.of(inputs.task, inputs.setting, inputs.resources).add_to(results, evaluated)

    def _compare(self, clients: dict[str, Evaluation], results: dict[str, ClientResult]) -> None:
        """Add to the results what the verdict needs, and the personal models."""
        kind = CaptionQuestions if self._experiment.objective == "captions" else Questions
        questions, spec = kind(self.inputs, clients, results), self._experiment.evaluate
        if self._may_be_last and isinstance(questions, CaptionQuestions):
            questions.pool()
        if self._may_be_last and (spec.alone or self._experiment.makes_personal_models):
            if self.inputs.resources.adds_noise or any(len(found.train) for found in clients.values()):
                self.on_scores(list(results.values()))
            questions.ask(MOST_COMPARED)
        questions.lend()

    def _with_thresholds(self, result: ClientResult, clients: dict[str, Evaluation]) -> ClientResult:
        if self._experiment.evaluate.thresholds != "auto":
            return result
        tests = [threshold_tests.of_owner(self._scorer, self.inputs.examples(c.owner)[0], c) for c in clients.values()]
        return result.model_copy(update={"thresholds": threshold_tests.summed(tests)})

    def _with_visitors(self, result: ClientResult, clients: dict[str, Evaluation]) -> ClientResult:
        experiment, inputs = self._experiment, self.inputs
        is_asked = experiment.objective == "single_label" and VISITOR_COUNTS.is_sent(experiment.model_dump(mode="json"))
        if not (is_asked and inputs.age and can_mix(inputs.method)):
            return result
        owners = ((found.owner, inputs.examples(found.owner)[0]) for found in clients.values())
        return result.model_copy(update={"visitors": VisitorCounts(self._scorer).of(owners)})

    @property
    def _may_be_last(self) -> bool:
        """Whether the run may end with this version. One that can stop early decides that after the evaluation."""
        may_stop = self.inputs.age > 0 and protection_of(self._experiment).limits.may_end_anywhere
        return may_stop or self.inputs.has_last_version or not self.inputs.method.traits.trains

    @cached_property
    def _measures_doubt(self) -> bool:
        """A site calibrates its own copy of the model in any run. The pool measures only what a site would send."""
        experiment = self._experiment
        is_used = self.inputs.resources.site or DOUBT.is_sent(experiment.model_dump(mode="json"))
        return bool(is_used) and self.inputs.method._is_calibrated(experiment.objective)

    @cached_property
    def _scorer(self) -> Scorer:
        return Scorer(self.inputs.method, self.inputs.setting, self.inputs.task.group, self.inputs.incoming)

    @cached_property
    def _earlier(self) -> Scorer | None:
        """The model that the run has started from, if the run may end here."""
        return earlier_scorer(self.inputs) if self._may_be_last else None

    @property
    def _experiment(self) -> Experiment:
        return self.inputs.setting.experiment


@contextmanager
def _counting_queries(models: Sequence[Any], metrics: dict[str, float]) -> Iterator[None]:
    """Add to the metrics how many queries the black boxes among these models answer, if there are any."""
    boxes = [model for model in models if hasattr(model, "queries")]
    before = sum(box.queries for box in boxes)
    yield
    if boxes:
        metrics["queries"] = float(sum(box.queries for box in boxes) - before)
