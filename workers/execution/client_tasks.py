"""Trains the clients of one task, and uploads their updates. Evaluation is in `scoring.evaluator`.

Clients are trained together where the method allows it, and one that fails does not fail the others. The result of a
client depends neither on the worker nor on the attempt.
"""

import time
from collections import ChainMap
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from functools import cached_property, partial
from itertools import chain
from typing import TypeVar

import structlog

from quorate.compute.device import CPU
from quorate.compute.lasting_threads import MOST_IMAGES, side_by_side
from quorate.compute.tensors import generator, on_device, size
from quorate.data.encoding.augmentation import Augmentation
from quorate.data.encoding.half_features import dense
from quorate.data.encoding.lazy_images import augmented
from quorate.data.images import Indices
from quorate.data.splitting.owners import Owner
from quorate.data.train_test_split import Parts
from quorate.infra import activity
from quorate.infra.plugins import load
from quorate.learning.linear.folds import fold_numbers
from quorate.learning.local import MAX_TOGETHER
from quorate.learning.local_steps import LocalSteps
from quorate.learning.method import Client, Examples, Update
from quorate.learning.pipeline import (
    Codec,
    Label,
    Transform,
    encode_update,
    expected_size,
    of_method,
    read_label,
    write_update,
)
from quorate.learning.privacy.units import training_groups
from quorate.learning.training import one_thread
from quorate.learning.update_stack import Row, read_labels, write_stack
from quorate.protection.choice import protection_of
from quorate.protection.mechanism import Job, Mechanism
from quorate.protection.sending import protected_update
from quorate.schemas.base import derive
from quorate.schemas.errors import ConfigError, DataError, GrantRefused, Refused
from quorate.schemas.messages import ClientResult, ClientSlot, Portion
from quorate.workers.execution._ready import Ready, result_of
from quorate.workers.execution.failures import failure_code, is_timeout, public_message, redact_urls
from quorate.workers.execution.resources import concatenate, select
from quorate.workers.execution.task_inputs import TaskInputs
from quorate.workers.execution.unsent_update import UnsentUpdate
from quorate.workers.governance.gate import Gate
from quorate.workers.privacy.site_records import SiteRecords
from quorate.workers.scoring._certifying import choosing_places
from quorate.workers.scoring.evaluator import Evaluator

BATCH, BATCH_OF = 64, {"cuda": 512}
"""The most clients whose examples are in memory at the same time, and that are trained together, by device. An H100 was
faster with 512 clients together than with 64 or 4,096 (`python -m benchmarks details`)."""

SMALL_OWNER = 256
"""The most images of an owner in a crowd. Four batches of them are in memory at the same time."""

T = TypeVar("T")
Trained = tuple[Ready, Update | Exception]
log = structlog.get_logger()


@dataclass(frozen=True)
class ClientTask(TaskInputs):
    """What a worker does for the clients of a task: first `encode`, then `train` or `evaluate`.

    on_scores: gets the results of an evaluation before the owners fit their own models, which can take long.
    gate: that of a site. on_error: gets the error of a client, and may raise it to end the task.
    """

    on_scores: Callable[[Sequence[ClientResult]], None] = lambda _: None
    gate: Gate | None = None
    on_error: Callable[[Exception], None] = lambda _: None

    def train(self) -> Iterator[ClientResult]:
        """The results of all clients, in order. Raises store errors, and any error if the task has a single client.

        Raises ConnectionTooSlow before any training if the updates could not be uploaded in time.
        """
        self._mechanism.check(self._job)
        if self.task.stacked and self.resources.site:  # a stack would pass by the site's protections
            raise Refused("a site uploads each update by itself")
        if self.gate:
            self.gate.admit_sum(self.sent, self.method, self.all_training_owners)
        form = self.method.form(self.incoming)
        update_bytes = expected_size(form, self._encoding[0])
        self.blobs.check_upload(len(self.task.clients) * update_bytes)
        slots, count = self.task.clients, 1 if self.method._gets_chunks else BATCH_OF.get(self.device.type, BATCH)
        batches = (slots[start : start + count] for start in range(0, len(slots), count))
        if self._unsent and (kept := self._unsent.read()):
            yield self._send(slots[0], kept, read_label(kept))
        elif self.task.stacked:
            yield from self._upload_stack(self._train(batches, self._row))
        else:
            yield from self._train(batches, self._upload)

    def evaluate(self) -> Iterator[ClientResult]:
        """The results of all clients, in order, with all scores. Raises store errors and faults of this machine."""
        yield from self._evaluator.evaluate()

    def encode(self) -> int:
        """Encode the images of all clients that have a use for features. Returns how many were encoded."""
        if not (self.method.traits.cached or (self.task.kind == "evaluate" and self._evaluator.measures_zero_shot)):
            return 0
        try:
            owners = [self.owner(slot) for slot in self.task.clients]
        except DataError:  # `train` and `evaluate` say whose data it is
            return 0
        return self.resources.encode(self.setting, owners)

    def most_copied(self) -> int:
        """The images of the largest owner, if the task is a few passes over features and not many small steps."""
        traits, owners = self.method.traits, ChainMap(self.owners.clients, self.owners.held_out)
        if not (traits.cached and (traits.incremental or self.task.kind == "evaluate")):
            return 0
        return max((len(owners[slot.client].images) for slot in self.task.clients if slot.client in owners), default=0)

    @one_thread()  # if other processes are busy, two threads that wait for each other take ten times as long as one
    def _train(
        self, batches: Iterable[Sequence[ClientSlot]], finish: Callable[[Ready, Update], T]
    ) -> list[T | ClientResult]:
        """For each client what `finish` makes of its update, or the result that says why it failed."""
        results: dict[str, T | ClientResult] = {}
        prepared = (self._prepare_batch(slots, results) for slots in batches)
        for ready, update in self._updates(prepared):
            try:
                if isinstance(update, Exception):
                    raise update
                results[ready.slot.client] = finish(ready, update)
            except Exception as e:
                results[ready.slot.client] = self._failed(ready.slot, e)
            del ready, update  # they may be large, and the next client is prepared before the loop replaces them
        return [results[slot.client] for slot in self.task.clients]

    def _prepare_batch(self, slots: Sequence[ClientSlot], results: dict[str, T | ClientResult]) -> list[Ready]:
        """The clients that can train. results: gets those of the others."""
        ready: list[Ready] = []
        for slot in slots:
            try:
                ready.append(self._prepare(slot))
            except Exception as e:
                results[slot.client] = self._failed(slot, e)
        return ready

    def _updates(self, batches: Iterable[list[Ready]]) -> Iterator[Trained]:
        """Train the batches. Those of a crowd take two threads; more would only wait for Python's lock."""
        trained = map(self._train_batch, batches)
        if not self._is_crowd:
            return chain.from_iterable(trained)
        return chain.from_iterable(side_by_side((partial(list, batch) for batch in trained), MOST_IMAGES))

    def _train_batch(self, ready: list[Ready]) -> Iterator[Trained]:
        activity.report("training")
        clients = [r.client for r in ready]
        yield from zip(ready, self._mechanism.train(self._job, clients), strict=True)

    @cached_property
    def _is_crowd(self) -> bool:
        """Whether the task has several small owners with a small model, which a bundled method trains on the CPU.

        Other methods might change their examples in place, or might not be safe in threads.
        """
        is_plain = self.method.sends_plain_updates and ":" not in self.setting.experiment.method.name
        if not is_plain or self.method.traits.pools or self.device != CPU or len(self.task.clients) < 2:
            return False
        owners = filter(None, (self.owners.clients.get(slot.client) for slot in self.task.clients))
        return BATCH * size(self.incoming) <= MAX_TOGETHER and all(len(o.images) <= SMALL_OWNER for o in owners)

    def _failed(self, slot: ClientSlot, error: Exception) -> ClientResult:
        """The result of a failed client, if the task continues with the others. Otherwise raises the error.

        The whole task fails after its deadline, and if the store or this machine caused the error, because another
        attempt may succeed.
        """
        late = is_timeout(error) or time.monotonic() > self.blobs.deadline
        if len(self.task.clients) == 1 or late or failure_code(error, self.resources.site) != "client":
            raise error
        self.on_error(error)
        log.warning("client failed", who=slot.client, error=redact_urls(f"{type(error).__name__}: {error}"))
        failed = public_message(error, self.resources.site)
        return ClientResult(client=slot.client, failed=failed, unreadable=isinstance(error, DataError))

    def _prepare(self, slot: ClientSlot) -> Ready:
        """Read what a client trains on. Raises DataError."""
        owners = self._training_owners(slot)
        parts = [owner.parts for owner in owners]
        train, val, encodes = zip(*map(self._split_examples, owners, parts, strict=True), strict=True)
        private, metrics = self.read_private(slot)
        groups = training_groups(self.setting.experiment, owners[0])
        client = Client(
            name=slot.client, base=self.age, setting=self.setting, incoming=self.incoming,
            train=concatenate(train), val=concatenate(val),
            private=on_device(of_method(private), self.device), group=self.task.group,
            groups=None if groups is None else groups.to(self.device),
            folds=fold_numbers(parts[0]).to(self.device) if parts[0].folds else None,
            steps=LocalSteps(self._portion or Portion(), derive(self.task.seed, slot.client, "short tasks")),
        )  # fmt: skip
        if kinds := self.setting.experiment.augment:
            x = augmented(client.train.x, Augmentation(kinds, client.generator("augment")))
            client = replace(client, train=replace(client.train, x=x))
        if self.method.traits.probes and not client.base:
            features, _ = self.resources.examples_in_chunks(self.setting, owners[0])
            client = replace(client, frozen=select(features, parts[0].train))
        return Ready(slot, client, private, metrics, sum(encodes))

    def _split_examples(self, owner: Owner, parts: Parts) -> tuple[Examples, Examples, int]:
        """An owner's training and validation examples, and how many images had to be encoded for them."""
        cache = self.resources.example_cache(self.task) if self._is_crowd else None
        if cache and (kept := cache.examples.get(owner)):
            return *kept, 0
        parts = self._parts_in_training(owner, parts)
        examples, encodes = self.examples(owner)
        train, val = self._selected(examples, parts.train), self._selected(examples, parts.val)
        if cache:
            cache.keep(owner, train, val)
        return train, val, encodes

    def _selected(self, examples: Examples, part: Indices) -> Examples:
        chosen = select(examples, part).to(self.device)
        return chosen if self.method._gets_chunks else replace(chosen, x=dense(chosen.x))

    def _parts_in_training(self, owner: Owner, parts: Parts) -> Parts:
        """Without the validation images that certify an error rate."""
        places = choosing_places(owner, self.owners, self.setting.experiment)
        return replace(parts, val=parts.val[places.numpy()])

    def _training_owners(self, slot: ClientSlot) -> list[Owner]:
        """The owners whose images a client trains on: the client itself, or all owners for a method that pools."""
        own = self.owner(slot)
        if not self.method.traits.pools:
            if not self.resources.trains(own):
                raise DataError(f"{slot.client} has no image left to train on")
            return [own]
        if self.resources.site:
            name = type(self.method).__name__
            raise ConfigError(f"{name} trains on the images of all owners at once, which no site has")
        return self.all_training_owners()

    def _upload(self, ready: Ready, update: Update) -> ClientResult:
        """Encode and upload a client's update."""
        effort = ready.effort() if self._portion else {}
        update = replace(update, tensors=on_device(update.tensors, CPU), private=on_device(update.private, CPU))
        codec, transforms = self._encoding
        update, metrics = protected_update(
            self._mechanism, self._job, ready.client, update, private=ready.private, transforms=transforms
        )
        ready = replace(ready, metrics=ready.metrics | metrics)
        encoded = encode_update(ready.client, update, private=ready.private, codec=codec)
        private = self.private.write(self.task.run, ready.slot, encoded.private)
        label = ready.allowed_label(update, private, self.resources.site)
        data = write_update(encoded.packed, label)
        try:
            return self._send(ready.slot, data, label).model_copy(update=effort)
        except GrantRefused:
            if self._unsent:
                self._unsent.keep(data)
            raise

    def _send(self, slot: ClientSlot, data: bytes, label: Label) -> ClientResult:
        """An earlier attempt may have died between its upload and its report. What it uploaded counts."""
        ref, stored = self.blobs.upload(slot.outputs["update"], data)
        if self._unsent:
            self._unsent.delete()
        return result_of(slot.client, label if stored is data else read_label(stored), ref, ref.size)

    @cached_property
    def _unsent(self) -> UnsentUpdate | None:
        return UnsentUpdate.of(self.task, self.resources.site)

    def _row(self, ready: Ready, update: Update) -> Row:
        return Row(ready.label(update, None), on_device(update.tensors, CPU))

    @one_thread()
    def _upload_stack(self, done: list[Row | ClientResult]) -> list[ClientResult]:
        """Upload the updates as one blob. Returns their results and those of the clients that failed."""
        rows = [row for row in done if isinstance(row, Row)]
        results = {failed.client: failed for failed in done if isinstance(failed, ClientResult)}
        if rows:
            data = write_stack(rows, self._encoding[0], generator(self.task.seed, self.age, "codec"))
            ref, stored = self.blobs.upload(self.task.outputs["updates"], data)
            for label in [row.label for row in rows] if stored is data else read_labels(stored):
                results[label.client] = result_of(label.client, label, ref, ref.size // len(done))
        return [results[slot.client] for slot in self.task.clients if slot.client in results]

    @property
    def _portion(self) -> Portion | None:
        """None at a site with a `min_count`, because a portion could have fewer images. The run then asks for none."""
        site = self.resources.site
        return None if site and site.data.policy.smallest_count > 1 else self.task.portion

    @cached_property
    def _mechanism(self) -> Mechanism:
        return protection_of(self.setting.experiment).mechanism(self.method)

    @property
    def _job(self) -> Job:
        return Job(self.task, self._site)

    @property
    def _site(self) -> SiteRecords | None:
        """Not cached, like `_evaluator`."""
        return SiteRecords(self, self.gate) if self.gate else None

    @cached_property
    def _encoding(self) -> tuple[Codec, list[Transform]]:
        experiment, allowed = self.setting.experiment, self.resources.allowed
        codec: Codec = load("quorate.learning.codecs", experiment.codec, allowed=allowed)
        return codec, [load("quorate.learning.transforms", c, allowed=allowed) for c in experiment.transforms]

    @property
    def _evaluator(self) -> Evaluator:
        """Not cached: a cycle of references would keep the tensors in memory after the task."""
        site = self._site
        return Evaluator(self, self.on_scores, site.noisy_counts if site else lambda *_: None)
