"""Trains or evaluates the clients of one task.

Clients are trained together where the method allows it, and one that fails does not fail the others. The result of a
client depends neither on the worker nor on the attempt.
"""

import time
from collections import ChainMap
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, replace
from functools import cached_property
from pathlib import Path
from typing import Any, TypeVar

import structlog
import torch

from quorate.compute.device import CPU
from quorate.compute.tensors import Tensors, generator, on_device
from quorate.data.encoding.half_features import dense
from quorate.data.encoding.lazy_images import images_used
from quorate.data.images import Indices
from quorate.data.splitting.owners import Owner, Owners
from quorate.data.train_test_split import Parts
from quorate.infra import activity
from quorate.infra.plugins import load
from quorate.learning.linear.folds import fold_numbers
from quorate.learning.linear.visitors import OnEmbedding, is_scored_as_visitor
from quorate.learning.method import Client, Examples, Method, Update
from quorate.learning.pipeline import (
    Codec,
    Transform,
    encode_update,
    expected_size,
    of_method,
    read_label,
    write_update,
)
from quorate.learning.privacy.units import training_groups, training_hash
from quorate.learning.readout import Cosine
from quorate.learning.setting import Setting
from quorate.learning.training import one_thread
from quorate.learning.update_stack import Row, read_labels, write_stack
from quorate.schemas.disclosure import DOUBT
from quorate.schemas.errors import BlobCorrupt, BlobMissing, CodecError, ConfigError, DataError, Refused
from quorate.schemas.messages import ClientResult, ClientSlot, Task
from quorate.schemas.privacy import Enrolment
from quorate.workers.execution._ready import Ready, finite, result_of
from quorate.workers.execution.blob_client import BlobClient
from quorate.workers.execution.failures import failure_code, is_timeout, public_message, redact_urls
from quorate.workers.execution.private_state import PrivateStore
from quorate.workers.execution.resources import Resources, concatenate, select
from quorate.workers.privacy.answers import Answers
from quorate.workers.privacy.protected_update import Protect
from quorate.workers.scoring import threshold_tests
from quorate.workers.scoring._certifying import choosing_places
from quorate.workers.scoring._copy_search import CopySearch
from quorate.workers.scoring._doubt_sums import with_doubt
from quorate.workers.scoring._questions import Questions
from quorate.workers.scoring.earlier_model import earlier_scorer
from quorate.workers.scoring.owner_scores import Evaluation, joined, pooled
from quorate.workers.scoring.scorer import Scorer

BATCH, BATCH_OF = 64, {"cuda": 512}
"""The most clients whose examples are in memory at the same time, and that are trained together, by device. An H100 was
faster with 512 clients together than with 64 or 4,096 (`python -m benchmarks details`)."""

MOST_COMPARED = 100
"""Of a task with more clients, only a sample answers the three questions. All get their personal models."""

T = TypeVar("T")
log = structlog.get_logger()


@dataclass(frozen=True)
class ClientTask:
    """One `train` or `evaluate` task, with all that its clients share.

    setting, incoming: on the device of the task. The clients' examples go there too, and updates come back to the CPU.
    keep: gets the results of an evaluation too. It serves programs of earlier releases.
    on_scores: gets the results of an evaluation before the owners fit their own models, which can take long.
    """

    task: Task
    setting: Setting
    method: Method
    incoming: Tensors
    resources: Resources
    private: PrivateStore
    blobs: BlobClient
    keep: Callable[[Sequence[ClientResult]], None] = lambda _: None
    on_scores: Callable[[Sequence[ClientResult]], None] = lambda _: None

    def encode(self) -> int:
        """Encode the images of all clients that have a use for features. Returns how many were encoded."""
        if not (self.method.traits.cached or (self.task.kind == "evaluate" and self._measures_zero_shot)):
            return 0
        try:
            owners = [self._owner(slot) for slot in self.task.clients]
        except DataError:  # `train` and `evaluate` say whose data it is
            return 0
        return self.resources.encode(self.setting, owners)

    def most_copied(self) -> int:
        """The images of the largest owner, if the task is a few passes over features and not many small steps."""
        traits, owners = self.method.traits, ChainMap(self._owners.clients, self._owners.held_out)
        if not (traits.cached and (traits.incremental or self.task.kind == "evaluate")):
            return 0
        return max((len(owners[slot.client].images) for slot in self.task.clients if slot.client in owners), default=0)

    def train(self) -> Iterator[ClientResult]:
        """The results of all clients, in order. Raises store errors, and any error if the task has a single client.

        Raises ConnectionTooSlow before any training if the updates could not be uploaded in time.
        """
        if self._protects_units and (self.setting.experiment.transforms or not self.method.traits.clips):
            raise Refused("privacy per image or group needs a method that clips each, and no transforms")
        if self.task.stacked and self.resources.site:  # a stack would pass by the site's protections
            raise Refused("a site uploads each update by itself")
        size = expected_size(self.method.form(self.incoming), self._encoding[0])
        self.blobs.check_upload(len(self.task.clients) * size)
        slots, count = self.task.clients, 1 if self.method._gets_chunks else BATCH_OF.get(self.device.type, BATCH)
        batches = (slots[start : start + count] for start in range(0, len(slots), count))
        if self.task.stacked:
            yield from self._upload_stack([done for batch in batches for done in self._train(batch, self._row)])
        else:
            yield from (result for batch in batches for result in self._train(batch, self._upload))

    def evaluate(self) -> Iterator[ClientResult]:
        """The results of all clients, in order, with all scores. Raises store errors and faults of this machine."""
        results, clients = dict[str, ClientResult](), dict[str, Evaluation]()
        evaluated = dict[str, Evaluation]()
        for slot in self.task.clients:
            try:
                results[slot.client], found = self._evaluate(slot)
            except DataError as e:  # one owner's unreadable image must not hide the results of the others
                if failure_code(e) != "client":  # caused by this machine, not by the image
                    raise
                log.warning("evaluation failed", who=slot.client, error=redact_urls(str(e)))
                failed = public_message(e, self.resources.site)
                results[slot.client] = ClientResult(client=slot.client, failed=failed, unreadable=True)
                continue
            evaluated[slot.client] = found
            if slot.client in self._owners.clients and self.setting.experiment.objective != "captions":
                clients[slot.client] = found
        with one_thread():
            if first := next(iter(clients), None):
                results[first] = pooled(results[first], list(clients.values()), self.setting.experiment.evaluate)
                results[first] = self._with_thresholds(results[first], clients)
            if self._measures_doubt:
                results |= with_doubt(results, clients, self._owners, self.setting.experiment)
            self._compare(clients, results)
            if self._may_be_last:
                CopySearch.of(self.task, self.setting, self.resources).add_to(results, evaluated)
        self.keep(list(results.values()))
        yield from results.values()

    @one_thread()  # if other processes are busy, two threads that wait for each other take ten times as long as one
    def _train(self, slots: Sequence[ClientSlot], finish: Callable[[Ready, Update], T]) -> list[T | ClientResult]:
        """For each client what `finish` makes of its update, or the result that says why it failed."""
        results: dict[str, T | ClientResult] = {}
        ready: list[Ready] = []
        for slot in slots:
            try:
                ready.append(self._prepare(slot))
            except Exception as e:
                results[slot.client] = self._failed(slot, e)
        activity.report("training")
        updates = self.method.train_many([r.client for r in ready])
        for r, update in zip(ready, updates, strict=True):
            try:
                if isinstance(update, Exception):
                    raise update
                results[r.slot.client] = finish(r, update)
            except Exception as e:
                results[r.slot.client] = self._failed(r.slot, e)
        return [results[slot.client] for slot in slots]

    def _failed(self, slot: ClientSlot, error: Exception) -> ClientResult:
        """The result of a failed client, if the task continues with the others. Otherwise raises the error.

        The whole task fails after its deadline, and if the store or this machine caused the error, because another
        attempt may succeed.
        """
        late = is_timeout(error) or time.monotonic() > self.blobs.deadline
        if len(self.task.clients) == 1 or late or failure_code(error, self.resources.site) != "client":
            raise error
        log.warning("client failed", who=slot.client, error=redact_urls(f"{type(error).__name__}: {error}"))
        failed = public_message(error, self.resources.site)
        return ClientResult(client=slot.client, failed=failed, unreadable=isinstance(error, DataError))

    def _prepare(self, slot: ClientSlot) -> Ready:
        """Read what a client trains on. Raises DataError."""
        owners = self._training_owners(slot)
        owned = [(self._parts_in_training(owner), *self._examples(owner)) for owner in owners]
        private, metrics = self._read_private(slot)
        groups = training_groups(self.setting.experiment, owners[0])
        client = Client(
            name=slot.client, base=self.task.base, setting=self.setting, incoming=self.incoming,
            train=concatenate([self._selected(examples, parts.train) for parts, examples, _ in owned]),
            val=concatenate([self._selected(examples, parts.val) for parts, examples, _ in owned]),
            private=on_device(of_method(private), self.device), group=self.task.group,
            groups=None if groups is None else groups.to(self.device),
            folds=fold_numbers(owners[0].parts).to(self.device) if owners[0].parts.folds else None,
        )  # fmt: skip
        return Ready(slot, client, private, metrics, sum(encodes for *_, encodes in owned))

    def _selected(self, examples: Examples, part: Indices) -> Examples:
        chosen = select(examples, part).to(self.device)
        return chosen if self.method._gets_chunks else Examples(dense(chosen.x), chosen.y)

    def _parts_in_training(self, owner: Owner) -> Parts:
        """Without the validation images that certify an error rate."""
        places = choosing_places(owner, self._owners, self.setting.experiment)
        return replace(owner.parts, val=owner.parts.val[places.numpy()])

    def _examples(self, owner: Owner) -> tuple[Examples, int]:
        """The owner's examples in the form that the method needs, and how many images had to be encoded for them."""
        if self.method.traits.cached:
            return self.resources.examples_in_chunks(self.setting, owner)
        return self.resources.image_examples(self.setting, owner), 0

    def _owner(self, slot: ClientSlot) -> Owner:
        return self.resources.available(self._owners.find(slot.client), self._modified)

    def _training_owners(self, slot: ClientSlot) -> list[Owner]:
        """The owners whose images a client trains on: the client itself, or all owners for a method that pools."""
        own = self._owner(slot)
        if not self.method.traits.pools:
            if not len(own.parts.train):
                raise DataError(f"{slot.client} has no image left to train on")
            return [own]
        if self.resources.site:
            name = type(self.method).__name__
            raise ConfigError(f"{name} trains on the images of all owners at once, which no site has")
        return [self.resources.available(owner, self._modified) for owner in self._owners.clients.values()]

    def _upload(self, ready: Ready, update: Update) -> ClientResult:
        """Encode and upload a client's update."""
        update = replace(update, tensors=on_device(update.tensors, CPU), private=on_device(update.private, CPU))
        codec, transforms = self._encoding
        if self.setting.experiment.is_protected:  # the weight would travel unprotected
            update = replace(update, weight=1.0)
            experiment, incremental = self.setting.experiment, self.method.traits.incremental
            answers = self._answers(ready.slot)
            protect = Protect(experiment, self.task, ready.slot.client, self._enrolment, incremental, answers)
            transforms = [*transforms, protect]
        encoded = encode_update(ready.client, update, private=ready.private, codec=codec, transforms=transforms)
        private = self.private.write(self.task.run, ready.slot, encoded.private)
        label = ready.allowed_label(update, private, self.resources.site)
        # An earlier attempt may have died between its upload and its report. What it uploaded counts.
        data = write_update(encoded.packed, label)
        ref, stored = self.blobs.upload(ready.slot.outputs["update"], data)
        return result_of(ready.slot.client, label if stored is data else read_label(stored), ref, ref.size)

    def _row(self, ready: Ready, update: Update) -> Row:
        return Row(ready.label(update, None), on_device(update.tensors, CPU))

    @one_thread()
    def _upload_stack(self, done: list[Row | ClientResult]) -> list[ClientResult]:
        """Upload the updates as one blob. Returns their results and those of the clients that failed."""
        rows = [row for row in done if isinstance(row, Row)]
        results = {failed.client: failed for failed in done if isinstance(failed, ClientResult)}
        if rows:
            data = write_stack(rows, self._encoding[0], generator(self.task.seed, self.task.base, "codec"))
            ref, stored = self.blobs.upload(self.task.outputs["updates"], data)
            for label in [row.label for row in rows] if stored is data else read_labels(stored):
                results[label.client] = result_of(label.client, label, ref, ref.size // len(done))
        return [results[slot.client] for slot in self.task.clients if slot.client in results]

    def _evaluate(self, slot: ClientSlot) -> tuple[ClientResult, Evaluation]:
        owner = self._owner(slot)
        examples, encodes = self._examples(owner)
        private, metrics = self._read_private(slot)
        activity.report("scoring")
        own = on_device(of_method(private), self.device)
        scorer, tested = self._scorer, owner.parts.tested
        model = scorer.model(own)
        if is_scored_as_visitor(self.setting, is_held_out=slot.client in self._owners.held_out):
            model, metrics = scorer.for_visitor(owner, examples, metrics)
        first = self._earlier if slot.client in self._owners.clients else None
        boxes: list[Any] = [box for box in (model, first and first.model({})) if hasattr(box, "queries")]  # black boxes
        queries = sum(box.queries for box in boxes)
        test, val = (scorer.scored(model, owner, examples, part) for part in (owner.parts.test, owner.parts.val))
        turns = tuple(scorer.turns(owner, examples, test))
        test = joined([turn.test for turn in turns[1:]]) or test
        earlier = first.tested(owner, examples) if first else None
        if boxes:
            metrics["queries"] = float(sum(box.queries for box in boxes) - queries)
        if not self.resources.site and (sharing := self._owners._owners_per_group.get(slot.client)):
            metrics["owners_per_group"] = float(sharing)
        encodes += images_used(examples.x)
        before = None
        if self._measures_zero_shot:
            features, more = self.resources.examples_in_chunks(self.setting, owner)
            encodes += more
            zero_shot = OnEmbedding(Cosine(self.setting.texts, self.setting.scale), self.setting.dim)
            before = scorer.logits(zero_shot, features, tested)
        train = examples.y[torch.from_numpy(owner.parts.train)]
        choosing = choosing_places(owner, self._owners, self.setting.experiment)
        found = Evaluation(owner, train, val, test, before, earlier, choosing, turns)
        counted = self.setting.experiment.evaluate.per_class
        result = ClientResult(
            client=slot.client, metrics=finite(found.metrics()) | metrics, encodes=encodes, comparisons=found.change(),
            predictions=test.predictions if counted else None,
            zero_shot_predictions=before.predictions if counted and before else None,
        )  # fmt: skip
        return result, found

    def _with_thresholds(self, result: ClientResult, clients: dict[str, Evaluation]) -> ClientResult:
        if self.setting.experiment.evaluate.thresholds != "auto":
            return result
        tests = [threshold_tests.of_owner(self._scorer, self._examples(c.owner)[0], c) for c in clients.values()]
        return result.model_copy(update={"thresholds": threshold_tests.summed(tests)})

    def _compare(self, clients: dict[str, Evaluation], results: dict[str, ClientResult]) -> None:
        """Add to the results what the verdict needs, and the personal models."""
        spec = self.setting.experiment.evaluate
        questions = Questions(
            self.task, self.setting, self.method, self.resources, self.private, self.blobs, clients, results
        )
        if self._may_be_last and (spec.alone or spec.personal):
            if any(len(found.train) for found in clients.values()):
                self.on_scores(list(results.values()))
            questions.ask(MOST_COMPARED)
        questions.lend()

    @property
    def _may_be_last(self) -> bool:
        """Whether the run may end with this version. One that can stop early decides that after the evaluation."""
        experiment, version = self.setting.experiment, self.task.base
        may_stop = version > 0 and experiment.may_end_anywhere
        return may_stop or version >= experiment.rounds.versions or not self.method.traits.trains

    @property
    def _measures_zero_shot(self) -> bool:
        """At the start, and again at the end for sites that have joined in between."""
        return self.task.base == 0 or self._may_be_last

    @property
    def _measures_doubt(self) -> bool:
        """A site calibrates its own copy of the model in any run. The pool measures only what a site would send."""
        experiment = self.setting.experiment
        is_used = self.resources.site or DOUBT.is_sent(experiment.model_dump(mode="json"))
        return bool(is_used) and self.method._is_calibrated(experiment.objective)

    @property
    def device(self) -> torch.device:
        """Where the clients train or are evaluated."""
        return self.setting.texts.device

    @property
    def _enrolment(self) -> Enrolment | None:
        return self.resources.site.data.key_holder if self.resources.site else None

    @property
    def _protects_units(self) -> bool:
        """Whether this is a site, in a run with privacy per image or group."""
        privacy = self.setting.experiment.privacy
        return bool(self.resources.site and privacy and privacy.is_per_unit)

    def _answers(self, slot: ClientSlot) -> Answers | None:
        """What a client of such a site has sent. A simulation has no such record."""
        site, privacy = self.resources.site, self.setting.experiment.privacy
        if not (site and privacy and privacy.is_per_unit):
            return None
        return Answers(site.data.private, self.task.run, slot.client, privacy, training_hash(self._owner(slot)))

    @cached_property
    def _owners(self) -> Owners:
        """All owners, looked up once for all clients of the task."""
        return self.resources.owners_in(self.task)

    @cached_property
    def _modified(self) -> dict[Path, int]:
        """When folders of images were last modified, looked up once for all clients of the task."""
        return {}

    @cached_property
    def _scorer(self) -> Scorer:
        return Scorer(self.method, self.setting, self.task.group, self.incoming)

    @cached_property
    def _earlier(self) -> Scorer | None:
        """The model that the run has started from, if the run may end here."""
        return earlier_scorer(self.task, self.setting, self.method, self.resources) if self._may_be_last else None

    def _read_private(self, slot: ClientSlot) -> tuple[Tensors, dict[str, float]]:
        """A client's private state, and a metric if it is lost: the client then starts again without it."""
        try:
            return self.private.read(self.task.run, slot), {}
        except (BlobMissing, BlobCorrupt, CodecError) as e:
            log.warning("private state is lost, starting without it", who=slot.client, error=redact_urls(str(e)))
            return {}, {"private_lost": 1.0}

    @cached_property
    def _encoding(self) -> tuple[Codec, list[Transform]]:
        experiment, allowed = self.setting.experiment, self.resources.allowed
        codec: Codec = load("quorate.learning.codecs", experiment.codec, allowed=allowed)
        return codec, [load("quorate.learning.transforms", c, allowed=allowed) for c in experiment.transforms]
