"""Makes a session from a folder and the user's options. Options that are left out are those of the last session."""

import os
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, field, replace
from pathlib import Path

from quorate.data._opened_once import remembering_files
from quorate.data.encoding._statistics import image_features
from quorate.data.encoding.features import Features
from quorate.data.findings import Finding, note
from quorate.data.images import without_garbage_collection
from quorate.data.path_list import PathList
from quorate.discovery.propose.search import MOST_OTHERS
from quorate.discovery.reading import Choices
from quorate.infra.disk.file_status import is_dir
from quorate.infra.terminal.formatting import counted
from quorate.orchestrator.storage.model_lookup import Wanted
from quorate.schemas.advice import Flag, advise
from quorate.schemas.errors import ConfigError, DataError
from quorate.use.labelling.batches import RandomOrder
from quorate.use.labelling.classes import checked_classes, settled_classes
from quorate.use.labelling.earlier import earlier_rows
from quorate.use.labelling.encoder import Encoder, encoding_order, features_for
from quorate.use.labelling.joint_model import JointModel
from quorate.use.labelling.learner import Learner
from quorate.use.labelling.listing import Listing
from quorate.use.labelling.new_rows import NewRows
from quorate.use.labelling.patients import Patients, find_patients
from quorate.use.labelling.record import Journal, Record
from quorate.use.labelling.saved_labels import SavedLabels, stamp_of
from quorate.use.labelling.session import Session, count_answers, statuses
from quorate.use.labelling.table import Entry, LabelTable

TABLE = "labels.csv"
SIZE = 20

ENCODED_PER_CALL = 500
"""A command that ends after one batch first encodes so many further images, so that the choice widens each time."""


@dataclass(frozen=True)
class Options:
    """What the user has named. size: of a batch. model: helps to choose. is_brief: the session makes only one batch."""

    classes: Sequence[str] = ()
    to: Path | None = None
    size: int | None = None
    backbone: str | None = None
    model: Wanted | None = None
    choices: Choices = field(default_factory=Choices)
    is_brief: bool = False


@contextmanager
def open_session(folder: Path, options: Options, cache: Path) -> Iterator[Session]:
    """Yield a session, which holds the table's lock. Raises ConfigError, DataError, and StoreError at the end."""
    folder = _absolute(folder)
    options = replace(options, classes=checked_classes(options.classes))
    table = _absolute(options.to) if options.to else folder / TABLE
    _check(folder, table, options)
    with ExitStack() as stack:
        journal = stack.enter_context(Journal(table))
        with remembering_files(), without_garbage_collection():
            session = _Opening(folder, table, options, journal, cache).session(stack)
        stack.callback(session.close)
        yield session


def _absolute(path: Path) -> Path:
    return Path(os.path.abspath(path.expanduser()))


def _check(folder: Path, table: Path, options: Options) -> None:
    choices = options.choices
    if not is_dir(folder):
        raise DataError(
            f"{folder} is no folder", hint="name the folder with the images, and a table with " + Flag("to")
        )
    if table.suffix.lower() != ".csv" or is_dir(table):
        raise ConfigError(f"{table} cannot be the table", hint=advise("name a file such as {}", Flag("to", TABLE)))
    if "caption" in choices.roles or choices.columns.keys() & {"caption", "labels"}:
        raise ConfigError("this command gives each image one class", hint="it takes no captions, nor several labels")
    if others := sorted(choices.roles.keys() - {"class", "group"}):
        raise ConfigError(f"the role {others[0]} has no effect on labelling", hint="name it when you call init")


class _Opening:
    """Reads the archive, its patients and its labels. It writes nothing before `session`."""

    def __init__(self, folder: Path, file: Path, options: Options, journal: Journal, cache: Path) -> None:
        self._options = options
        self._journal = journal
        self._cache = cache
        self._last = journal.record()
        self._record = _with_options(self._last, options)
        choices = Choices(exclude=self._record.exclude, columns=self._record.columns, encoding=self._record.encoding)
        self._listing = Listing(folder, choices)
        self._stamp = stamp_of(file)
        self._table, self._patients, self._source = self._read(file) if self._stamp else self._new(file)
        self._had_groups = bool(self._table.values("group"))
        self._table.fill_groups(self._patients.cells)
        self._new_rows = NewRows(self._listing, self._table, self._patients)
        self._paths = PathList(os.path.join(folder, name) for name in self._listing.names)

    def session(self, stack: ExitStack) -> Session:
        """Return the session. stack: closes its table."""
        classes, joint = self._classes()
        encoders = self._encoders(classes, joint)
        labels = SavedLabels(self._table, self._stamp, self._listing, self._journal, self._new_rows.values)
        labels.begin()
        stack.callback(labels.close)
        entries = labels.entries()
        order = RandomOrder(self._listing.names, self._patients.keys)
        other = RandomOrder(self._listing.names, self._patients.keys, seed=1)
        wanted = encoding_order(order, other, statuses(len(self._paths), entries, self._new_rows.unusable))
        encoder = Encoder(*encoders, classes, self._paths, wanted)
        learner = Learner(encoder, order, self._paths, joint, ENCODED_PER_CALL if self._options.is_brief else 1)
        findings = list(self._findings(entries))
        findings += [Finding("model", text) for text in joint.notes(encoder.features)] if joint else []
        record = self._record.model_copy(update={"classes": classes})
        unusable = self._new_rows.unusable
        session = Session(self._listing, labels, self._journal, record, learner, unusable=unusable, findings=findings)
        if (record.size, record.model) != (self._last.size, self._last.model):
            session.choose_anew()
        return session

    def _read(self, file: Path) -> tuple[LabelTable, Patients, str]:
        table = LabelTable.read(file, self._listing)
        if table.is_adopted and self._last.answers:
            hint = f"put it back; or, if all its labels are a fair sample, delete {self._journal.record_file}"
            raise DataError(f"{file} has lost its column selection, which says what may be tested on", hint=hint)
        if table.strangers and not table.values("path"):
            hint = "name the folder that it is about, or another table with " + Flag("to")
            raise DataError(f"{file} names no image in {self._listing.folder}", hint=hint)
        return table, find_patients(self._listing, self._record.groups, file, table.values("group")), file.name

    def _new(self, file: Path) -> tuple[LabelTable, Patients, str]:
        roles = {role: fields for role, fields in self._options.choices.roles.items() if role == "class"}
        choices = replace(self._listing.files.choices, roles=roles)
        rows, source = earlier_rows(self._listing, choices, self._options.classes or self._last.classes, self._cache)
        groups = {image: values["group"] for image, values in rows.items() if values.get("group")}
        patients = find_patients(self._listing, self._record.groups, file, groups)
        return LabelTable.new(file, self._listing, rows, has_groups=any(patients.cells)), patients, source

    def _classes(self) -> tuple[tuple[str, ...], JointModel | None]:
        """The classes, and the model that helps. That also gives the classes if nothing else does."""
        named, wanted = self._options.classes, self._options.model
        labels = {entry.label for entry in self._table.entries.values()} - {""}
        if wanted and not (named or self._last.classes or labels):
            joint = JointModel.open(wanted)
            return checked_classes(joint.classes), joint
        classes = settled_classes(named, self._last.classes, labels, self._source)
        return classes, JointModel.open(wanted, classes) if wanted else None

    def _encoders(self, classes: Sequence[str], joint: JointModel | None) -> tuple[Features, Features]:
        """The backbone, and the same with the statistics of inner blocks if the run or the model uses them."""
        if joint and not self._record.backbone:
            plain = joint.classifier.features
            has_statistics = plain.backbone.is_slow or len(joint.classifier.widths) > 1
            return plain, image_features(plain, with_statistics=has_statistics)
        return features_for(self._paths, classes, self._record.backbone, self._cache)

    def _findings(self, entries: Mapping[int, Entry]) -> Iterator[Finding]:
        yield from (*self._listing.findings, *self._patients.findings)
        yield from (*self._table.findings(), *self._new_rows.findings())
        name = self._table.file.name
        if earlier := sum(not entry.selection for entry in entries.values()):
            copied = "" if self._stamp else f", to be copied into {name}"
            yield note("earlier", f"{counted(earlier, 'earlier label')} in {self._source}{copied}")
        for problem in () if self._stamp else self._listing.files.tables.problems[:MOST_OTHERS]:
            yield Finding("broken table", "if this table has labels, mend it first: " + problem.message, problem.hint)
        if self._stamp and self._table.is_adopted:
            yield note("adopted", f"{name} gets your answers and the column selection; a copy stays as {name}.old")
        if self._last.groups and self._last.groups != self._record.groups and self._had_groups:
            text = f"{name} still has the patients by {' and '.join(self._last.groups)}, which count as well"
            yield Finding("old groups", text, "if they were wrong, delete their column and repeat this command")
        if (lost := self._last.answers - count_answers(entries)) > 0:
            text = f"{name} has {counted(lost, 'answer')} fewer than at the end of the last session"
            yield Finding(
                "fewer answers", text, "if you did not delete them, a spreadsheet may have saved an old state"
            )


def _with_options(last: Record, options: Options) -> Record:
    """The record with the options that are named now."""
    choices = options.choices
    named = {
        "backbone": options.backbone or last.backbone,
        "groups": choices.roles.get("group", last.groups),
        "exclude": choices.exclude or last.exclude,
        "columns": dict(choices.columns) or last.columns,
        "encoding": choices.encoding or last.encoding,
        "size": options.size or last.size or SIZE,
        "model": options.model.run if options.model else last.model,
    }
    return last.model_copy(update=named)
