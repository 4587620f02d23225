"""One sitting at an archive. The page, the tables for other tools and the Python call all work through it."""

import threading
from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from concurrent.futures import Future, ThreadPoolExecutor, wait
from dataclasses import dataclass
from itertools import count
from pathlib import Path

import numpy as np

from quorate.data import selection
from quorate.data.findings import Finding
from quorate.data.reading.part_names import part_named
from quorate.infra.terminal.formatting import counted, listed
from quorate.models._base import Backbone
from quorate.schemas.advice import Flag, advise, joined
from quorate.schemas.base import derive
from quorate.schemas.errors import ConfigError
from quorate.schemas.scores.intervals import Estimate
from quorate.use.labelled.source import model_names
from quorate.use.labelling.assignments import Assignments
from quorate.use.labelling.at_site import AtSite
from quorate.use.labelling.batches import ACTIVE, EARLIER, ONE_IN, OPEN, RANDOM, TEST, UNUSABLE, Plan, Statuses
from quorate.use.labelling.events import Assignment, Entry, Event, Picture, Row
from quorate.use.labelling.forecast import will_test
from quorate.use.labelling.history import Step
from quorate.use.labelling.labels import Labels, Target
from quorate.use.labelling.learner import TEST_LIMIT, Learner
from quorate.use.labelling.new_rows import NewRows
from quorate.use.labelling.record import Record
from quorate.use.labelling.table_view import TableView

_STATUSES = {selection.RANDOM: RANDOM, selection.TEST: TEST, selection.ACTIVE: ACTIVE, "": EARLIER}
_DRAWN = (selection.RANDOM, selection.TEST)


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

    random: the labels of random images. It changes only between batches, like `random_skipped`, `accuracy` and
    `testing`, so that it does not show which image was random. testing: how many labels a run will test on, in words.
    """

    images: int
    encoded: int
    is_encoding: bool
    labelled: int
    skipped: int
    counts: Mapping[str, int]
    random: int
    random_skipped: int
    testing: str
    accuracy: Estimate | None
    is_scoring: bool
    last: int | None
    warnings: tuple[str, ...]

    @property
    def can_undo(self) -> bool:
        """Whether there is an answer to take back."""
        return self.last is not None


class Session:
    """The batches of one labeller, and the answers of all. An image is a number. All threads may call it.

    record: has the classes and the size of a batch. unusable: images that cannot get a row.
    findings: what the user should know at the start. columns: those of the table that the user has named, by role.
    test: the sitting is one batch of so many images for the test. site: if it takes place in the folder of one.
    """

    def __init__(
        self, labels: Labels, view: TableView, record: Record, learner: Learner,
        *, labeller: str, new_rows: NewRows, findings: Sequence[Finding], test: int, site: AtSite | None,
    ) -> None:  # fmt: skip
        self.labels = labels
        self.listing = labels.listing
        self.folder = labels.listing.folder
        self.table = view.file
        self.classes = record.classes
        self.size = record.size
        self.findings = findings
        self.record = record
        self.test = test
        self.site = site
        self.unusable = new_rows.unusable
        self.columns = view.table.named(record.columns)
        self._view = view
        self._new_rows = new_rows
        self._learner = learner
        self._assignments = Assignments(labels, view.file, labeller)
        self._pictures: dict[int, Picture] = {}
        self._seen: set[int] = set()
        self._lost: set[int] = set()
        self._held: dict[str, int] = {}
        self._undone = 0
        self._drawn: tuple[int, ...] = ()
        self._has_split = bool(view.values("split"))
        self._lock = threading.RLock()
        self._choosing = threading.Lock()
        self._scorer = ThreadPoolExecutor(1)
        self._scoring: Future[None] | None = None
        self._scored: Plan | None = None
        self._accuracy: Estimate | None = None
        self._counted = labels.entries()
        self._is_logged = False
        with labels.updating():
            last = self._assignments.last()
            self._plan = self._assignments.plan(last)
        self._is_outdated = last.test != test or (not test and (last.size, last.model) != (record.size, record.model))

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
        closed = {*self.labels.entries(), *self.unusable, *self._lost, *list(self._learner.encoder.unreadable)}
        return len(closed) < len(self.listing.names)

    def path(self, image: int) -> Path:
        """Return the file of an image. Raises IndexError."""
        if image < 0:
            raise IndexError(image)
        return self.listing.path(image)

    def entry(self, image: int) -> Entry:
        """Return what the table says about an image."""
        return self.labels.entry(image)

    def look(self, image: int) -> bool:
        """Note that a person is about to see an image, and return whether its file still holds what the answer is for.

        That is the content at the first look. An image whose file has changed since, or is gone, leaves the batch.
        """
        picture = self.labels.picture(image)
        with self._lock:
            if image not in self._seen and picture.sha256:
                self._pictures[image] = picture
                self._seen.add(image)
            if not picture.sha256 or picture.sha256 != self._picture(image).sha256:
                self._lost.add(image)
            return image not in self._lost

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

    def whole_batch(self, file: str = "") -> tuple[int, ...]:
        """Hand out a batch without any answer. It stays the same until one of its images has one.

        file: the name by which its answers may come back.
        """
        self._is_outdated |= bool(self._current().answers)
        self._is_logged = False
        batch = self._open_batch(None, file)
        self._view.write()  # without a table, a filled batch could pass for earlier labels
        return batch.images if batch else ()

    def release(self, file: str, answered: Iterable[Target]) -> None:
        """Let others have the open images of the batch that has come back in a file. Raises StoreError."""
        with self.labels.updating():
            self._assignments.release(file, {target.picture for target in answered})

    def waiting(self) -> list[set[Picture]]:
        """Return the pictures of each batch that waits for answers."""
        with self.labels.updating():
            return [set(batch.images) for batch in self._assignments.unfinished()]

    def answer(self, image: int, label: str | None) -> None:
        """Save the class of an image of the batch; None skips it. Raises ConfigError, StoreError."""
        if label is not None and label not in self.classes:
            raise ConfigError(f"there is no class {label!r}", hint=f"the classes are {listed(self.classes)}")
        with self._lock:
            if image not in self._plan.images:
                raise ConfigError("that image is not in the current batch", hint="load the page again")
            if not any(entry := self.entry(image)) or entry.label != (label or ""):
                event = Event(kind="answer", by=self._assignments.labeller)
                self.save({Target(self._picture(image), image): label}, event)
        self._view.update()

    def save(self, answers: Mapping[Target, str | None], event: Event) -> None:
        """Log an event with the answers for any images, all or none. Raises StoreError.

        Only the turns of a batch count as random. Any other image does when its own turn comes.
        """
        with self.labels.updating():
            plans = [self._plan, *map(self._assignments.plan, self._assignments.unfinished())]
            turns = {image for plan in plans if not plan.test for image in plan.turns}
            entries = {own: Entry(label or "", self._selection(own, turns)) for own, label in answers.items()}
            entries |= self._promoted(entries, plans)
            new_keys = count(self.labels.history.next_key)
            keys = {own: next(new_keys) if (key := self.labels.key(own)) is None else key for own in entries}
            rows = {key: self._row(key, own, entries[own]) for own, key in keys.items()}
            self.labels.append(event.model_copy(update={"rows": rows}), {key: own.image for own, key in keys.items()})

    def undo(self) -> int | None:
        """Take back the labeller's last answer, also of an earlier sitting, and return its image. Raises StoreError."""
        with self._lock, self.labels.updating():
            if not (step := self._last_step()):
                return None
            image = self.labels.images[step.keys[0]]
            self._pictures[image] = self._picture(image)
            self._go_back(step, image)
            self._undone += 1
        self._view.update()
        return image

    def progress(self) -> Progress:
        """Return how far the work is, without waiting for anything."""
        encoder = self._learner.encoder
        counts = Counter(entry.label for entry in self.labels.entries().values())
        is_scoring = self._scoring is not None and not self._scoring.done()
        step = self._last_step()
        skipped = counts.pop("", 0)
        names = model_names(counts, self.classes)
        have_labels = [bool(entry.label) for entry in self._counted.values() if entry.selection in _DRAWN]
        return Progress(
            images=len(self.listing.names),
            encoded=encoder.done,
            is_encoding=encoder.is_running,
            labelled=counts.total(),
            skipped=skipped,
            counts={name: sum(n for own, n in counts.items() if names.get(own) == name) for name in self.classes},
            random=have_labels.count(True),
            random_skipped=have_labels.count(False),
            testing=self._testing([entry for entry in self._counted.values() if entry.label]),
            accuracy=self._accuracy,
            is_scoring=is_scoring,
            last=self.labels.images.get(step.keys[0]) if step else None,
            warnings=(*self._view.warnings, *self._warnings(sorted(counts.keys() - names.keys()))),
        )

    def forecast(self) -> str:
        """Return how many labels will test once the batch for the test is answered, or else how many of new ones."""
        if not self.test:
            new = [selection.RANDOM] * (100 // ONE_IN) + [selection.ACTIVE] * (100 - 100 // ONE_IN)
            has_test = any(entry.selection == selection.TEST for entry in self.labels.entries().values())
            return "" if has_test else self._testing([Entry("", word) for word in new], "new label")
        given = {image: entry for image, entry in self.labels.entries().items() if entry.label}
        turns = (image for image in self._plan.turns if image in given or image in self._plan.images)
        drawn = {image: Entry(given.get(image, Entry()).label, selection.TEST) for image in turns}
        return self._testing(list((given | drawn).values()))

    def cost_of_test(self) -> list[str]:
        """Return a line if the batch is short, and one if its answers will take labels that exist out of training."""
        if not self._plan.test:
            return []
        entries = self.labels.entries()
        status = statuses(len(self.listing.names), entries, ())
        status[list(self._plan.images)] = OPEN
        before = self._learner.order.of_test_patients(status)
        status[list(self._plan.turns)] = TEST
        is_new = self._learner.order.of_test_patients(status) & ~before
        is_new[list(self._plan.images)] = False
        lost = sum(bool(entry.label and is_new[image]) for image, entry in entries.items())
        lines = []
        if self._plan.images and (found := len(self._plan.images)) < self._plan.test:
            lines.append(f"the test gets {found:,} of {self._plan.test:,} images, so add more: {TEST_LIMIT}")
        if lost:
            why = "a test without them would be too easy"
            lines.append(f"the draw includes {counted(lost, 'labelled image')}, which will no longer train: {why}")
        return lines

    def wait_for_accuracy(self) -> None:
        """Bring the accuracy up to date with all answers."""
        wait([self._begin_scoring()])

    def close(self) -> None:
        """End the threads."""
        self._learner.encoder.stop()
        self._scorer.shutdown(cancel_futures=True)
        self._counted = self.labels.entries()

    def _testing(self, entries: Sequence[Entry], noun: str = "label") -> str:
        if self._has_split:
            drawn = sum(entry.selection == selection.TEST for entry in entries)
            return advise(
                "the given split decides the test, and {} has added {}", Flag("test"), counted(drawn, "label")
            )
        return joined(" ", [f"of {counted(len(entries), noun)},", will_test(entries, self.site)]) if entries else ""

    def _open_batch(self, timeout_s: float | None, file: str | None = None) -> Batch | None:
        with self._choosing:
            while not self._has_claimed(file):
                undone = self._undone
                if not (plan := self._next_plan(timeout_s)):
                    return None
                with self._lock, self.labels.updating():
                    is_free = not self._assignments.is_taken(plan) and not any(any(self.entry(i)) for i in plan.images)
                    if is_free and undone == self._undone:  # else an answer was taken back meanwhile
                        self._keep(plan, file)
                        if not plan.images:
                            break
            return self._current()

    def _has_claimed(self, file: str | None) -> bool:
        """Whether the current batch goes on. That of an earlier sitting does if nobody else has taken it."""
        with self._lock, self.labels.updating():
            if self._is_outdated or not self._current().open:
                return False
            if not self._is_logged and not self._assignments.is_taken(self._plan):
                self._keep(self._plan, file)
            return self._is_logged

    def _current(self) -> Batch:
        with self._lock:
            entries = {image: self.entry(image) for image in self._plan.images}
            images = tuple(image for image, entry in entries.items() if any(entry) or image not in self._lost)
            return Batch(images, {image: own.label or None for image, own in entries.items() if any(own)})

    def _next_plan(self, timeout_s: float | None) -> Plan | None:
        """The images that others hold count as answered, so that the random order and the choice go on behind them."""
        with self.labels.updating():
            entries = self.labels.entries()
            others = self._assignments.of_others()
        status = statuses(len(self.listing.names), entries, [*self.unusable, *self._lost])
        held = {name: sum(image not in entries for image in plan.images) for name, plan in others.items()}
        for plan in others.values():
            status[[image for image in plan.images if image not in entries]] = ACTIVE
        for plan in others.values():
            status[list(plan.turns)] = TEST if plan.test else RANDOM
        self._held = {} if (status == OPEN).any() else held
        if self.test:
            is_answered = not entries.keys().isdisjoint(self._drawn)
            return Plan() if is_answered else self._learner.plan_test(status, self.test)
        if not (status == OPEN).any():
            return Plan()
        self._learner.encoder.start()
        if not self._learner.is_ready(status, self.size, timeout_s):
            return None
        return self._learner.plan(status, self._classes_of(entries), self.size, derive(0, "batch", len(entries)))

    def _begin_scoring(self) -> Future[None]:
        """Bring the figures of the random images up to date. The accuracy follows from another thread."""
        entries = self.labels.entries()
        self._counted = entries
        self._learner.encoder.start()
        if self._scoring:
            self._scoring.cancel()
        self._scoring = self._scorer.submit(self._score, entries)
        return self._scoring

    def _keep(self, plan: Plan, file: str | None = None) -> None:
        """Make a batch the current one, and log what its files hold. file: in which it is handed out."""
        if plan != self._plan or not self._is_logged:
            unseen = [image for image in plan.images if image not in self._seen]
            self._pictures |= {image: self.labels.picture(image) for image in unseen}
            self._lost |= {image for image in unseen if not self._pictures[image].sha256}
            images, turns = (tuple(map(self._picture, own)) for own in (plan.images, plan.turns))
            batch = Assignment(
                images=images, turns=turns, size=self.size, model=self.record.model, file=file, test=plan.test
            )
            self._assignments.keep(batch, plan)
        self._plan = plan
        self._drawn = plan.images if plan.test else self._drawn
        self._is_logged = True
        self._is_outdated = False

    def _picture(self, image: int) -> Picture:
        """What an answer for an image is about."""
        if row := self.labels.row(image):
            return row.picture
        return self._pictures.get(image) or self.labels.picture(image)

    def _row(self, key: int, target: Target, entry: Entry) -> Row:
        row = self.labels.history.rows.get(key, Row(target.picture))
        if target.image is None or key in self.labels.images:
            return row._replace(entry=entry)
        others = self._new_rows.values(target.image)
        return Row(target.picture._replace(path=self.labels.cells.cell(target.image)), entry, others)

    def _selection(self, target: Target, turns: set[int]) -> str:
        """An image that has an answer keeps its selection."""
        if any(entry := self.labels.entry_of(target)):
            return entry.selection
        if self._assignments.is_for_test(target):
            return selection.TEST
        is_turn = target.image in turns or self._assignments.is_turn(target.picture)
        return selection.RANDOM if is_turn else selection.ACTIVE

    def _promoted(self, new: Mapping[Target, Entry], plans: Iterable[Plan]) -> dict[Target, Entry]:
        """The chosen images that become random ones, because all turns before theirs have an answer."""
        targets = {target.image: target for target in new}
        promoted = {}
        for plan in plans:
            for image in plan.turns:
                entry = new[targets[image]] if image in targets else self.entry(image)
                if not any(entry) or (plan.test and entry.selection == selection.RANDOM):  # another batch has gone on
                    break
                if entry.selection == selection.ACTIVE:
                    target = targets.get(image) or Target(self._picture(image), image)
                    promoted[target] = Entry(entry.label, selection.TEST if plan.test else selection.RANDOM)
        return promoted

    def _last_step(self) -> Step | None:
        """Undo passes over an answer whose image is gone, or whose label somebody has changed since."""
        history = self.labels.history
        for step in reversed(history.steps[self._assignments.labeller]):
            key = step.keys[0]
            given = history.entry_at(key, history.numbers[step.id])
            if key in self.labels.images and history.rows[key].entry.label == given.label:
                return step
        return None

    def _go_back(self, step: Step, image: int) -> None:
        """Return to the batch of an answer, without the images that others hold, and take the answer back."""
        plan = self._assignments.plan(step.batch)
        free = [own for own in plan.images if not self._assignments.is_taken(Plan((own,)))]
        plan = Plan(tuple(dict.fromkeys([*free, image])), plan.turns, plan.test)
        self._keep(plan)
        self._scored = plan
        rows = self.labels.history.before(step)
        event = Event(kind="undo", by=self._assignments.labeller, refers_to=step.id, rows=rows)
        self.labels.append(event)

    def _classes_of(self, entries: Mapping[int, Entry]) -> dict[int, int]:
        names = model_names({entry.label for entry in entries.values()} - {""}, self.classes)
        numbers = {label: self.classes.index(name) for label, name in names.items()}
        return {image: numbers[entry.label] for image, entry in entries.items() if entry.label in numbers}

    def _score(self, entries: Mapping[int, Entry]) -> None:
        status = statuses(len(self.listing.names), entries, self.unusable)
        may_test = np.isin(status, (RANDOM, TEST, EARLIER))
        training = [image for image, cell in self._view.values("split").items() if part_named(cell) == "train"]
        may_test[training] &= status[training] != EARLIER
        self._learner.is_ready(status, self.size, None)
        self._accuracy = self._learner.accuracy(self._classes_of(entries), may_test)

    def _warnings(self, unknown: Sequence[str]) -> list[str]:
        warnings = []
        if unknown:
            warnings.append(f"{self.table.name} has the new class {listed(unknown)}; start again to use it")
        if self._lost:
            warnings.append(f"{counted(len(self._lost), 'file')} changed during this sitting; start again to see them")
        for name, number in self._held.items():
            cure = advise("to take them over, add {}", Flag("labeller", name))
            warnings += [advise("the batch of {} still has {} ({})", name, counted(number, "image"), cure)] * bool(
                number
            )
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
