"""Hands a batch to another tool as a table, and reads the answers back.

The table does not say which images are random: the labeller must not know, and the tool might lose the column.
"""

import hashlib
import os
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, replace
from functools import cached_property
from pathlib import Path

from quorate.data.reading.cells import CHOICES, NO_LABEL
from quorate.discovery.reading import Choices
from quorate.infra.disk.file_status import exists, is_dir
from quorate.infra.disk.files import os_errors, write_whole
from quorate.infra.terminal.formatting import counted, listed
from quorate.schemas.advice import Flag, advise
from quorate.schemas.errors import ConfigError, DataError
from quorate.schemas.names import normalise_name, reading
from quorate.schemas.validation_errors import shorten
from quorate.use.labelled.source import model_names
from quorate.use.labelling.answer_rows import Archive, Given, read_given
from quorate.use.labelling.events import Event, Picture
from quorate.use.labelling.labellers import PYTHON, name_of
from quorate.use.labelling.labels import Target
from quorate.use.labelling.listing import PathCells
from quorate.use.labelling.named_pictures import NamedPictures
from quorate.use.labelling.session import Session
from quorate.use.labelling.table import Text

SKIP = "skip"
"""The label that skips an image, unless a class has this name. An empty cell is no answer."""

_HEADER = ("path", "label")
_UNCHANGED = "nothing was taken"


@dataclass(frozen=True)
class Answers:
    """labels: with None for a skip. source: the name of their file, or PYTHON."""

    labels: Mapping[Target, str | None]
    source: str

    @cached_property
    def digest(self) -> str:
        """By which an old copy of a file is known. A program may well give the same answers again."""
        rows = sorted((target.picture.place, label or "") for target, label in self.labels.items())
        return "" if self.source == PYTHON else hashlib.sha256(ascii(rows).encode()).hexdigest()


@dataclass(frozen=True)
class Taken:
    """What a table of answers has done.

    changed: images that had another answer. repeated: whose answer is an old one, which was corrected since.
    gone: that no file holds now. known: that had the same answer. unasked: that were in no batch.
    """

    labelled: int
    skipped: int
    changed: Sequence[str]
    repeated: Sequence[str]
    gone: Sequence[str]
    known: int
    unasked: int
    open: int

    def __str__(self) -> str:
        others = {
            "skipped": self.skipped,
            f"replace an earlier answer ({listed(self.changed)})": len(self.changed),
            "were not in the batch": self.unasked,
            "were in the table already": self.known,
            "of the batch have no answer yet": self.open,
        }
        return "; ".join([counted(self.labelled, "label"), *(f"{n:,} {text}" for text, n in others.items() if n)])

    def warnings(self) -> Iterator[str]:
        """Yield the answers that have not labelled an image."""
        if self.repeated:
            text = f"left out {counted(len(self.repeated), 'old answer')} that had been corrected"
            yield f"{text}: {listed(self.repeated)} (to return to one, write it into the table)"
        if self.gone:
            text = "files have changed or gone since they were handed out, and get their answers when they return"
            yield f"{text}: {listed(self.gone)}"


def check_target(session: Session, file: Path, choices: Choices) -> None:
    """Raise ConfigError unless a batch may be written to this file. It may replace one whose answers are all taken."""
    if file.suffix.lower() != ".csv" or is_dir(file) or file.resolve() == session.table.resolve():
        raise ConfigError(f"{file} cannot take the batch", hint="name another CSV file, such as batch.csv")
    if not is_dir(file.absolute().parent):
        raise ConfigError(f"there is no folder {file.parent}", hint="create it, or name another file")
    if not exists(file) or _is_empty_batch(file):
        return
    try:
        answers = read_answers(session, file, choices)
    except DataError:
        raise ConfigError(f"{file} exists already, and is no batch", hint="name another file") from None
    if new := _new(session, answers):
        hint = advise("take them with {}, or name another file", Flag("answers", file))
        raise ConfigError(f"{file} has {counted(len(new), 'answer')} that the table lacks", hint=hint)


def _is_empty_batch(file: Path) -> bool:
    empty = Text([_HEADER]).encoded()
    return file.stat().st_size <= len(empty) and file.read_bytes() in (b"", empty)


def write_batch(session: Session, images: Sequence[int], file: Path) -> None:
    """Write the columns `path` and `label`. The paths start at the file's folder. Raises ConfigError."""
    cells = PathCells(session.listing, file.absolute().parent)
    rows = [_HEADER, *((cells.cell(image), "") for image in images)]
    with os_errors(ConfigError, f"cannot write {file}"):
        write_whole(file, Text(rows).encoded())


def read_answers(session: Session, file: Path, choices: Choices | None = None) -> Answers:
    """Return the answers in a table, as a spreadsheet or a labelling tool has saved it. Raises DataError."""
    cells = NamedPictures(session.labels, file.absolute().parent, name_of(file, session.table))
    choices = replace(choices or Choices(), encoding=session.record.encoding)
    archive = Archive(session.folder, session.listing.names, cells.former_names)
    return _checked(session, read_given(file, archive, session.classes, choices), cells)


def given_answers(session: Session, labels: Mapping[str | os.PathLike[str], object]) -> Answers:
    """Return the answers in a mapping from paths to classes, where None skips. Raises DataError."""
    given = []
    skips = []
    for path, label in labels.items():
        text = os.path.abspath(path) if os.path.isfile(path) else os.fspath(path)
        given.append(Given("", text, "" if label is None else str(label)))
        skips.append(label is None)
    return _checked(session, given, NamedPictures(session.labels, session.folder, PYTHON), skips)


def take(session: Session, answers: Answers) -> Taken:
    """Save the answers, all or none. One that was taken before does not undo a correction. Raises StoreError."""
    labels = session.labels
    with labels.updating():
        new = _new(session, answers)
        known = {target: label for target, label in answers.labels.items() if _is_known(session, target, label)}
        changed = [target for target in new if any(labels.entry_of(target))]
        given = {target.picture for target in answers.labels}
        batches = [batch for batch in session.waiting() if batch & given]
        if logged := new | {own: label for own, label in known.items() if _is_news(session, own, label, answers)}:
            session.save(logged, Event(kind="import", by=answers.source, refers_to=answers.digest))
    asked = {picture for batch in batches for picture in batch}
    skipped = list(new.values()).count(None)
    return Taken(
        labelled=len(new) - skipped,
        skipped=skipped,
        changed=[target.picture.path for target in changed],
        repeated=[target.picture.path for target in answers.labels if target not in new and target not in known],
        gone=[target.picture.path for target in new if target.image is None],
        known=len(known),
        unasked=sum(target.picture not in asked for target in new.keys() - changed),
        open=sum(not any(labels.entry_of(target)) for target in labels.targets(asked).values()),
    )


def _new(session: Session, answers: Answers) -> dict[Target, str | None]:
    """The answers that change a row."""
    return {
        target: label
        for target, label in answers.labels.items()
        if not (_is_known(session, target, label) or _is_repeated(session, target, label, answers))
    }


def _is_known(session: Session, target: Target, label: str | None) -> bool:
    entry = session.labels.entry_of(target)
    return any(entry) and entry.label == (label or "")


def _is_repeated(session: Session, target: Target, label: str | None, answers: Answers) -> bool:
    key = session.labels.key(target)
    return key is not None and session.labels.history.is_repeated(key, label or "", answers.source, answers.digest)


def _is_news(session: Session, target: Target, label: str | None, answers: Answers) -> bool:
    """Whether a source has changed its answer. The log notes that also if the row has the answer already."""
    key = session.labels.key(target)
    last = set[str]() if key is None else session.labels.history.last_import(key, answers.source)
    return bool(last) and (label or "") not in last


def _classes_of(labels: Iterable[str], classes: Sequence[str]) -> dict[str, str | None]:
    """The class of each label that has one; None for a skip. A spreadsheet saves `01` as `1`."""
    names = {label: normalise_name(label) for label in labels}
    numbers = Counter(name.lstrip("0") for name in classes if name.isdecimal())
    short = {name.lstrip("0") or "0": name for name in classes if numbers[name.lstrip("0")] == 1}
    known = short | model_names(names.values(), classes)
    skips: dict[str, str | None] = {label: None for label, name in names.items() if reading(name) == SKIP}
    return skips | {label: known[name] for label, name in names.items() if name in known}


def _checked(session: Session, given: Sequence[Given], cells: NamedPictures, skips: Sequence[bool] = ()) -> Answers:
    """Raises one DataError that counts all wrong answers. skips: for each, whether it skips its image."""
    classes = _classes_today(session, {label for _, _, label in given})
    found: dict[int, tuple[Picture, str | None]] = {}
    errors: dict[int, DataError] = {}
    for place, (_, name, label) in enumerate(given):
        is_skip = bool(skips) and skips[place]
        with _noting(errors, place):
            if is_skip or label not in NO_LABEL:
                found[place] = cells.picture(name, classes.get(label) or ""), classes.get(label)
                if not is_skip and label not in classes:
                    raise _unknown_class(label, session.classes)
    targets = session.labels.targets(picture for picture, _ in found.values())
    labels: dict[int | Picture, tuple[Target, str | None]] = {}
    for place, (picture, answer) in found.items():
        target = targets[picture]
        with _noting(errors, place):
            _check(session, target, answer)
            if labels.setdefault(picture if target.image is None else target.image, (target, answer))[1] != answer:
                raise DataError(f"{picture.path} has two different answers", hint="give each image one class")
    if errors:
        place, first = min(errors.items())
        more = f", and {len(errors) - 1:,} more cannot be used" if len(errors) > 1 else ""
        raise DataError(given[place][0] + first.message + more, hint=f"{first.hint}; {_UNCHANGED}")
    cells.check_is_no_old_copy(len(found))
    return Answers(dict(labels.values()), cells.source)


@contextmanager
def _noting(errors: dict[int, DataError], place: int) -> Iterator[None]:
    try:
        yield
    except DataError as e:
        errors.setdefault(place, e)


def _classes_today(session: Session, labels: set[str]) -> dict[str, str | None]:
    """The class of each label. A tool may still use a name that was renamed."""
    former = {old: new for old, new in session.labels.history.former_names().items() if new in session.classes}
    renamed = {label: old and former[old] for label, old in _classes_of(labels, list(former)).items()}
    return renamed | _classes_of(labels, session.classes)


def _unknown_class(label: str, classes: Sequence[str]) -> DataError:
    if CHOICES.fullmatch(label) or any(len(_classes_of(label.split(mark), classes)) > 1 for mark in "|;,"):
        return DataError(f"{shorten(label)!r} gives several labels", hint="give each image one class")
    return DataError(f"{shorten(label)!r} is no class", hint=f"write {listed(classes, 12)} or {SKIP}")


def _check(session: Session, target: Target, label: str | None) -> None:
    name = target.picture.path
    if target.image in session.unusable:
        raise DataError(f"the owner of {shorten(name)!r} is not known", hint=f"add its row to {session.table.name}")
    if not target.picture.sha256:
        raise DataError(f"{name} cannot be read", hint="mend the file, or delete this answer")
    entry = session.labels.entry_of(target)
    key = session.labels.key(target)
    is_old = key is not None and session.labels.history.is_repeated(key, label or "")
    if entry.label and not entry.selection and entry.label != label and not is_old:
        hint = f"change that in {session.table.name}, or delete this answer"
        raise DataError(f"{name} has the earlier label {entry.label!r}", hint=hint)
