"""One sitting at an archive. The page, the tables for other tools and the Python call all work through it."""

import threading
from collections import Counter
from collections.abc import Mapping, Sequence
from concurrent.futures import Future, ThreadPoolExecutor, wait
from dataclasses import dataclass
from pathlib import Path

import numpy as np

from quorate.data import selection
from quorate.data.findings import Finding
from quorate.data.reading.part_names import part_named
from quorate.infra.terminal.formatting import counted, listed
from quorate.models._base import Backbone
from quorate.schemas.base import derive
from quorate.schemas.errors import ConfigError
from quorate.schemas.scores._scored import Estimate
from quorate.use.labelled.source import model_names
from quorate.use.labelling.batches import ACTIVE, EARLIER, OPEN, RANDOM, UNUSABLE, Plan, Statuses
from quorate.use.labelling.learner import Learner
from quorate.use.labelling.listing import Listing
from quorate.use.labelling.record import Journal, Record
from quorate.use.labelling.saved_labels import SavedLabels
from quorate.use.labelling.table import Entry

_STATUSES = {selection.RANDOM: RANDOM, selection.ACTIVE: ACTIVE, "": EARLIER}


@dataclass(frozen=True)
class Batch:
    """images: in the order to show; none if the archive has run out. answers: so far, with None for a skip."""

    images: tuple[int, ...]
    answers: Mapping[int, str | None]

    @property
    def open(self) -> tuple[int, ...]:
        """The images without an answer."""
        return tuple(image for image in self.images if image not in self.answers)


@dataclass(frozen=True)
class Progress:
    """How far the work is. counts: the labels of each class, earlier ones too. last: what `undo` would take back.

    random: the labels of random images. It changes only between batches, like `random_skipped` and `accuracy`, so that
    it does not show which image was random.
    """

    images: int
    encoded: int
    is_encoding: bool
    labelled: int
    skipped: int
    counts: Mapping[str, int]
    random: int
    random_skipped: int
    accuracy: Estimate | None
    is_scoring: bool
    last: int | None
    warnings: tuple[str, ...]

    @property
    def can_undo(self) -> bool:
        """Whether there is an answer to take back."""
        return self.last is not None


@dataclass(frozen=True)
class _Step:
    """An answer: the entries that it has changed, and the batch that it was given in."""

    image: int
    before: Mapping[int, Entry]
    after: Mapping[int, Entry]
    plan: Plan


class Session:
    """The batches of an archive, and their answers. An image is a number. All threads may call it.

    record: has the classes, the size of a batch, and the batch to go on with. unusable: images that cannot get a row.
    findings: what the user should know at the start. columns: those of the table that the user has named, by role.
    """

    def __init__(
        self, listing: Listing, labels: SavedLabels, journal: Journal, record: Record, learner: Learner,
        *, unusable: Sequence[int], findings: Sequence[Finding],
    ) -> None:  # fmt: skip
        self.listing = listing
        self.folder = listing.folder
        self.table = labels.file
        self.classes = record.classes
        self.size = record.size
        self.findings = findings
        self.record = record
        self.unusable = unusable
        self.columns = labels.named(record.columns)
        self._labels = labels
        self._journal = journal
        self._learner = learner
        self._steps: list[_Step] = []
        self._lock = threading.RLock()
        self._choosing = threading.Lock()
        self._scorer = ThreadPoolExecutor(1)
        self._scoring: Future[None] | None = None
        self._scored: Plan | None = None
        self._accuracy: Estimate | None = None
        self._random = _random_counts(labels.entries())
        self._plan = self._recorded_plan()
        self._is_outdated = False

    @property
    def backbone(self) -> Backbone:
        """What encodes the images."""
        return self._learner.encoder.plain.backbone

    @property
    def asked(self) -> tuple[int, ...]:
        """The images of the current batch, without choosing a new one."""
        return self._plan.images

    @property
    def has_open_images(self) -> bool:
        """Whether an image is left, apart from those that are known to be unreadable."""
        closed = {*self._labels.entries(), *self.unusable, *list(self._learner.encoder.unreadable)}
        return len(closed) < len(self.listing.names)

    def path(self, image: int) -> Path:
        """Return the file of an image. Raises IndexError."""
        if image < 0:
            raise IndexError(image)
        return self.listing.path(image)

    def entry(self, image: int) -> Entry:
        """Return what the table says about an image."""
        return self._labels.entry(image)

    def batch(self, timeout_s: float | None = None) -> Batch | None:
        """Return the current batch, or the next one if it is answered. None: too few images are encoded yet.

        Raises the error that has ended the encoding, and StoreError.
        """
        batch = self._open_batch(timeout_s)
        with self._lock:
            if batch and self._scored != self._plan:
                self._scored = self._plan
                self._begin_scoring()
        return batch

    def whole_batch(self) -> tuple[int, ...]:
        """Return a batch without any answer, for another tool. It stays the same until one of its images has one."""
        if self._current().answers:
            self.choose_anew()
        batch = self._open_batch(None)
        self._labels.create()
        return batch.images if batch else ()

    def choose_anew(self) -> None:
        """Replace the current batch when one is next asked for. Until then, answers for it still count as its own."""
        self._is_outdated = True

    def answer(self, image: int, label: str | None) -> None:
        """Save the class of an image of the batch; None skips it. Raises ConfigError, StoreError."""
        with self._lock:
            if image not in self._plan.images:
                raise ConfigError("that image is not in the current batch", hint="load the page again")
            self.answer_all({image: label})

    def answer_all(self, answers: Mapping[int, str | None]) -> None:
        """Save the answers for any images, all or none. Raises ConfigError, StoreError.

        Only the turns of the current batch count as random. Any other image does when its own turn comes.
        """
        if unknown := [label for label in answers.values() if label is not None and label not in self.classes]:
            raise ConfigError(f"there is no class {unknown[0]!r}", hint=f"the classes are {listed(self.classes)}")
        with self._lock:
            after = {image: Entry(label or "", self._selection(image)) for image, label in answers.items()}
            after |= self._promoted(after)
            before = {image: self.entry(image) for image in after}
            if answers and after != before:
                self._labels.save(after)
                self._steps.append(_Step(next(reversed(list(answers))), before, after, self._plan))

    def undo(self) -> int | None:
        """Take back the last answer of this session, and return its image. Raises StoreError.

        A row that the user has edited since then stays as it is.
        """
        with self._lock:
            if not self._steps:
                return None
            step = self._steps[-1]
            self._labels.save({own: old for own, old in step.before.items() if self.entry(own) == step.after[own]})
            self._steps.pop()
            if step.plan != self._plan:
                self._keep(step.plan, self._labels.entries())
                self._scored = step.plan
            return step.image

    def progress(self) -> Progress:
        """Return how far the work is, without waiting for anything."""
        encoder = self._learner.encoder
        counts = Counter(entry.label for entry in self._labels.entries().values())
        is_scoring = self._scoring is not None and not self._scoring.done()
        skipped = counts.pop("", 0)
        names = model_names(counts, self.classes)
        return Progress(
            images=len(self.listing.names),
            encoded=encoder.done,
            is_encoding=encoder.is_running,
            labelled=counts.total(),
            skipped=skipped,
            counts={name: sum(n for own, n in counts.items() if names.get(own) == name) for name in self.classes},
            random=self._random[0],
            random_skipped=self._random[1],
            accuracy=self._accuracy,
            is_scoring=is_scoring,
            last=next((step.image for step in self._steps[-1:]), None),
            warnings=(*self._labels.warnings, *self._warnings(sorted(counts.keys() - names.keys()))),
        )

    def wait_for_accuracy(self) -> None:
        """Bring the accuracy up to date with all answers."""
        wait([self._begin_scoring()])

    def close(self) -> None:
        """End the threads, and note how many answers there are. Raises StoreError."""
        self._learner.encoder.stop()
        self._scorer.shutdown(cancel_futures=True)
        entries = self._labels.entries()
        self._random = _random_counts(entries)
        self._journal.keep(self.record.model_copy(update={"answers": count_answers(entries)}))

    def _open_batch(self, timeout_s: float | None) -> Batch | None:
        with self._choosing:
            while self._is_outdated or not self._current().open:
                steps = len(self._steps)
                entries = self._labels.entries()
                if not (plan := self._next_plan(entries, timeout_s)):
                    return None
                with self._lock:
                    if len(self._steps) >= steps:  # else an answer was taken back meanwhile
                        self._keep(plan, entries)
                        self._is_outdated = False
                        break
            return self._current()

    def _current(self) -> Batch:
        with self._lock:
            entries = {image: self.entry(image) for image in self._plan.images}
            return Batch(self._plan.images, {image: own.label or None for image, own in entries.items() if any(own)})

    def _next_plan(self, entries: Mapping[int, Entry], timeout_s: float | None) -> Plan | None:
        status = statuses(len(self.listing.names), entries, self.unusable)
        if not (status == OPEN).any():
            return Plan()
        self._learner.encoder.start()
        if not self._learner.is_ready(status, self.size, timeout_s):
            return None
        return self._learner.plan(status, self._classes_of(entries), self.size, derive(0, "batch", len(entries)))

    def _begin_scoring(self) -> Future[None]:
        """Bring the figures of the random images up to date. The accuracy follows from another thread."""
        entries = self._labels.entries()
        self._random = _random_counts(entries)
        self._learner.encoder.start()
        if self._scoring:
            self._scoring.cancel()
        self._scoring = self._scorer.submit(self._score, entries)
        return self._scoring

    def _keep(self, plan: Plan, entries: Mapping[int, Entry]) -> None:
        if plan == self._plan:
            return
        names = self.listing.names
        images, turns = (tuple(names[image] for image in own) for own in (plan.images, plan.turns))
        answers = count_answers(entries)
        changes = {"images": images, "turns": turns, "answers_before": answers, "answers": answers}
        record = self.record.model_copy(update=changes)
        self._journal.keep(record)
        self.record = record
        self._plan = plan

    def _recorded_plan(self) -> Plan:
        """The batch of the last session. It does not count if answers before it were deleted."""
        if count_answers(self._labels.entries()) < self.record.answers_before:
            return Plan()
        places = self.listing.places
        images, turns = (
            [places[name] for name in own if name in places] for own in (self.record.images, self.record.turns)
        )
        return Plan(tuple(images), tuple(turns))

    def _selection(self, image: int) -> str:
        """An image that has an answer keeps its selection."""
        if any(entry := self.entry(image)):
            return entry.selection
        return selection.RANDOM if image in self._plan.turns else selection.ACTIVE

    def _promoted(self, new: Mapping[int, Entry]) -> dict[int, Entry]:
        """The chosen images that become random ones, because all turns before theirs have an answer."""
        promoted = {}
        for image in self._plan.turns:
            entry = new.get(image, self.entry(image))
            if not any(entry):
                break
            if entry.selection == selection.ACTIVE:
                promoted[image] = Entry(entry.label, selection.RANDOM)
        return promoted

    def _classes_of(self, entries: Mapping[int, Entry]) -> dict[int, int]:
        names = model_names({entry.label for entry in entries.values()} - {""}, self.classes)
        numbers = {label: self.classes.index(name) for label, name in names.items()}
        return {image: numbers[entry.label] for image, entry in entries.items() if entry.label in numbers}

    def _score(self, entries: Mapping[int, Entry]) -> None:
        status = statuses(len(self.listing.names), entries, self.unusable)
        may_test = np.isin(status, (RANDOM, EARLIER))
        training = [image for image, cell in self._labels.values("split").items() if part_named(cell) == "train"]
        may_test[training] &= status[training] == RANDOM
        self._learner.is_ready(status, self.size, None)
        self._accuracy = self._learner.accuracy(self._classes_of(entries), may_test)

    def _warnings(self, unknown: Sequence[str]) -> list[str]:
        warnings = []
        if unknown:
            warnings.append(f"{self.table.name} has the new class {listed(unknown)}; start again to use it")
        if reasons := list(self._learner.encoder.unreadable.values()):
            warnings.append(f"{counted(len(reasons), 'image')} cannot be read, such as: {reasons[0]}")
        if self._scoring and self._scoring.done() and not self._scoring.cancelled() and self._scoring.exception():
            warnings.append(f"the accuracy could not be computed: {self._scoring.exception()}")
        return warnings


def statuses(count: int, entries: Mapping[int, Entry], unusable: Sequence[int]) -> Statuses:
    """Return the status of each of so many images."""
    status = np.full(count, OPEN, np.int8)
    status[list(unusable)] = UNUSABLE
    status[list(entries)] = [_STATUSES[entry.selection] for entry in entries.values()]
    return status


def count_answers(entries: Mapping[int, Entry]) -> int:
    """Return how many entries are answers, and not earlier labels."""
    return sum(bool(entry.selection) for entry in entries.values())


def _random_counts(entries: Mapping[int, Entry]) -> tuple[int, int]:
    """The random images with a label, and those that were skipped."""
    have_labels = [bool(entry.label) for entry in entries.values() if entry.selection == selection.RANDOM]
    return have_labels.count(True), have_labels.count(False)
