"""Makes a session from a folder and the user's options. Options that are left out are those of the last session."""

import os
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, field, replace
from pathlib import Path

from quorate.data._opened_once import remembering_files
from quorate.data.encoding._statistics import image_features
from quorate.data.encoding.features import Features
from quorate.data.findings import Finding, examples, note
from quorate.data.images import without_garbage_collection
from quorate.data.path_list import PathList
from quorate.discovery.options import Question
from quorate.discovery.propose.search import MOST_OTHERS
from quorate.discovery.reading import Choices
from quorate.infra.disk.file_status import is_dir
from quorate.infra.terminal.formatting import counted, listed
from quorate.orchestrator.storage.model_lookup import Wanted
from quorate.schemas.advice import Flag, Wording, advise
from quorate.schemas.errors import ConfigError, DataError, QuorateError
from quorate.schemas.validation_errors import shorten
from quorate.use.labelled.source import model_names
from quorate.use.labelling.at_site import find_site
from quorate.use.labelling.batches import RandomOrder
from quorate.use.labelling.classes import checked_classes, new_names, settled_classes
from quorate.use.labelling.earlier import earlier_rows
from quorate.use.labelling.encoder import Encoder, encoding_order, features_for
from quorate.use.labelling.events import Entry, Event
from quorate.use.labelling.joint_model import JointModel
from quorate.use.labelling.labellers import CALL, PYTHON, is_present, name_of, seated
from quorate.use.labelling.labels import Labels
from quorate.use.labelling.learner import Learner
from quorate.use.labelling.listing import Listing
from quorate.use.labelling.log_file import LogFile, beside
from quorate.use.labelling.new_rows import NewRows
from quorate.use.labelling.patients import find_patients
from quorate.use.labelling.record import Record, keep_record, read_record
from quorate.use.labelling.session import Session, statuses
from quorate.use.labelling.table import LabelTable
from quorate.use.labelling.table_view import TableView
from quorate.use.labelling.unlogged import log_the_rest, read_unlogged

TABLE = "labels.csv"
SIZE = 20

ENCODED_PER_CALL = 500
"""A command that ends after one batch first encodes so many further images, so that the choice widens each time."""


@dataclass(frozen=True)
class Options:
    """What the user has named.

    size: of a batch. model: helps to choose. forgets_model: that of the last session no longer does.
    test: ask for so many images for the test, and no others. is_brief: the session makes only one batch.
    labeller: whose batches and answers these are. Without one, a brief session goes by the file of its batch.
    renames: the new names of some classes. has_answers_file: the choices on how to read a table concern only that.
    """

    classes: Sequence[str] = ()
    to: Path | None = None
    size: int | None = None
    backbone: str | None = None
    model: Wanted | None = None
    choices: Choices = field(default_factory=Choices)
    is_brief: bool = False
    labeller: str | None = None
    batch_file: Path | None = None
    renames: Mapping[str, str] = field(default_factory=dict)
    has_answers_file: bool = False
    test: int = 0
    forgets_model: bool = False


@contextmanager
def open_session(folder: Path, options: Options, cache: Path) -> Iterator[Session]:
    """Yield a session, beside any others on the table. Raises ConfigError, DataError, and StoreError at the end."""
    folder = _absolute(folder)
    options = replace(options, classes=checked_classes(options.classes))
    table = _absolute(options.to) if options.to else folder / TABLE
    _check(folder, table, options)
    if options.has_answers_file:
        options = replace(options, choices=replace(without_columns(options.choices), match=None, keep=(), drop=()))
    with ExitStack() as stack:
        log = LogFile(table)
        if options.is_brief:
            stack.enter_context(seated(table, None, CALL))
            labeller = options.labeller or (name_of(options.batch_file, table) if options.batch_file else PYTHON)
        else:
            labeller = stack.enter_context(seated(table, options.labeller))
        with remembering_files(), without_garbage_collection(), _asking_apart(options):
            session = _Opening(folder, table, options, log, cache).session(labeller, stack)
        stack.callback(session.close)
        yield session


def without_columns(choices: Choices) -> Choices:
    """Return the choices without those that name the columns of one table."""
    return replace(choices, columns={}, roles={role: own for role, own in choices.roles.items() if role != "class"})


@contextmanager
def _asking_apart(options: Options) -> Iterator[None]:
    """A question about the archive cannot be answered beside a file of answers."""
    try:
        yield
    except Question as e:
        if not options.has_answers_file:
            raise
        hint = advise("first call it without {}, and with {}", Flag("answers"), e.hint)
        raise DataError(e.message, hint=hint) from None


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
    if (name := options.labeller) is not None and not (name.strip() and name.isprintable() and len(name) <= 256):
        raise ConfigError(f"{shorten(name)!r} cannot be a labeller", hint="a name is one line of up to 256 characters")
    if "caption" in choices.roles or choices.columns.keys() & {"caption", "labels"}:
        raise ConfigError("this command gives each image one class", hint="it takes no captions, nor several labels")
    if others := sorted(choices.roles.keys() - {"class", "group"}):
        raise ConfigError(f"the role {others[0]} has no effect on labelling", hint="name it when you call init")


class _Opening:
    """Reads the archive, its patients and its labels. It leaves the table as it is before `session`."""

    def __init__(self, folder: Path, file: Path, options: Options, log: LogFile, cache: Path) -> None:
        self._options = options
        self._file = file
        self._cache = cache
        self._site = find_site(file)
        self._on_model: list[Finding] = []
        self._last, stored = read_record(file)
        self._unlogged = read_unlogged(file, stored)
        self._record = _with_options(self._last, options)
        self._listing = Listing(folder, _choices(self._record, options))
        self._labels = Labels(log, self._listing, file)
        self._view = TableView(file, self._labels)
        self._has_file = self._view.read()
        self._source = self._checked_table() if self._has_file else self._new_table()
        groups = self._view.values("group")
        self._had_groups = bool(groups)
        self._patients = find_patients(self._listing, self._record.groups, file, groups)
        self._view.fill_groups(self._patients.cells)
        self._new_rows = NewRows(self._labels, self._view, self._patients)
        self._paths = PathList(os.path.join(folder, name) for name in self._listing.names)

    def session(self, labeller: str, stack: ExitStack) -> Session:
        """Return the session. stack: closes its table."""
        log_the_rest(self._labels, self._file, self._unlogged, self._last, self._new_rows)
        names = self._new_names(labeller)
        classes, joint = self._classes(names)
        encoders = self._encoders(classes, joint)
        record = self._record.model_copy(update={"classes": classes})
        entries = self._labels.entries()
        findings = [*self._findings(entries), *self._renamed(names), *self._on_model]
        findings += [Finding("model", text) for text in joint.notes(encoders[1])] if joint else []
        self._begin(record, names, stack)
        order = RandomOrder(self._listing.names, self._patients.keys)
        other = RandomOrder(self._listing.names, self._patients.keys, seed=1)
        wanted = encoding_order(order, other, statuses(len(self._paths), entries, self._new_rows.unusable))
        encoder = Encoder(*encoders, classes, self._paths, wanted)
        learner = Learner(encoder, order, self._paths, joint, ENCODED_PER_CALL if self._options.is_brief else 1)
        return Session(
            self._labels, self._view, record, learner, labeller=labeller, new_rows=self._new_rows, findings=findings,
            test=self._options.test, site=self._site,
        )  # fmt: skip

    def _begin(self, record: Record, names: dict[str, str], stack: ExitStack) -> None:
        with self._labels.updating():
            if names:
                self._labels.append(Event(kind="rename", names=names))
            keep_record(self._file, record, self._labels.log.path)
        self._view.start()
        stack.callback(self._view.close)

    def _checked_table(self) -> str:
        """Return the name of the table, unless it is about other images or has lost what the log does not know."""
        table = self._view.table
        if table.is_adopted and self._unlogged.had_answers:
            hint = f"put it back; or, if all its labels are a fair sample, delete {beside(self._file, 'json')}"
            raise DataError(f"{self._file} has lost its column selection, which says what may be tested on", hint=hint)
        paths = [line.row.picture.path for line in table.lines.values()]
        cells = self._labels.cells
        if paths and not self._labels.images and all(cells.image(path) is None for path in paths):
            if table.is_adopted:
                hint = advise("write whole paths, or copy its labels into a new table with {}", Flag("to", "FILE.csv"))
                raise DataError(f"{self._file} has no exact path of an image in {self._listing.folder}", hint=hint)
            if any(os.path.isfile(cells.path(path)) for path in paths):
                hint = "name the folder that it is about, or another table with " + Flag("to")
                raise DataError(f"{self._file} names no image in {self._listing.folder}", hint=hint)
        return self._file.name

    def _new_table(self) -> str:
        """Begin a table with the rows of the log, or else with earlier labels. Return where these are from."""
        history = self._labels.history
        if history.has_answers:
            roles = {role for row in history.rows.values() for role, _ in row.others}
            self._view.begin_with(LabelTable.new(self._file, self._listing, {}, roles))
            return self._labels.log.path.name
        roles_named = {role: fields for role, fields in self._options.choices.roles.items() if role == "class"}
        choices = replace(self._listing.files.choices, roles=roles_named)
        rows, source = earlier_rows(self._listing, choices, self._options.classes or self._last.classes, self._cache)
        self._view.begin_with(LabelTable.new(self._file, self._listing, rows, ()))
        return source

    def _given_labels(self) -> set[str]:
        """The labels of the images, and of the answers whose files are away."""
        rows = self._labels.history.rows
        return {row.entry.label for key, row in rows.items() if key in self._labels.images or row.entry.selection} - {
            ""
        }

    def _new_names(self, labeller: str) -> dict[str, str]:
        history = self._labels.history
        names = new_names(self._options.renames, {*self._last.classes, *self._given_labels()}, history.former_names())
        if names and (others := [own for own in history.claims if own != labeller and is_present(self._file, own)]):
            raise ConfigError(f"a page is open on {self._file} ({others[0]})", hint="end it before you rename a class")
        return names

    def _classes(self, names: Mapping[str, str]) -> tuple[tuple[str, ...], JointModel | None]:
        """The classes, and the model that helps. That also gives the classes if nothing else does."""
        named = self._options.classes
        labels = {names.get(label, label) for label in self._given_labels()}
        usual = list(dict.fromkeys(names.get(name, name) for name in self._last.classes))
        if self._site and (self._site.is_for_site or not usual):
            usual += self._lacking_of(self._site.classes, {*usual, *names, *self._labels.history.former_names()})
        if self._options.model and not (named or usual or labels) and (joint := self._joint(())):
            return checked_classes(joint.classes), joint
        classes = settled_classes(named, usual, labels, self._source)
        return classes, self._joint(classes)

    @staticmethod
    def _lacking_of(classes: Sequence[str], known: set[str]) -> list[str]:
        present = set(model_names(known, classes).values())
        return [name for name in classes if name not in present]

    def _joint(self, classes: Sequence[str]) -> JointModel | None:
        """The model that helps. One that is only remembered may be gone, which must not stop the work."""
        if not (name := self._record.model):
            if self._site and self._site.run and not self._options.test:
                offer = advise("to let the joint model help, add {}", Flag("model", self._site.run))
                self._on_model.append(note("model", advise("only your own labels choose; {}", offer)))
            return None
        try:
            joint = JointModel.open(self._options.model or Wanted(name), classes)
        except QuorateError as e:
            if self._options.model:
                raise
            cure = advise("name another one, or add {}", Wording(Flag("no-model"), "model=False"))
            self._on_model.append(Finding("model", f"{name} no longer helps to choose: {e.message}", cure))
            return None
        if not self._options.test:
            self._on_model.append(note("model", f"{joint.name} helps to choose"))
        return joint

    def _encoders(self, classes: Sequence[str], joint: JointModel | None) -> tuple[Features, Features]:
        """The backbone, and the same with the statistics of inner blocks if the run or the model uses them."""
        if joint and not self._record.backbone:
            plain = joint.classifier.features
            has_statistics = plain.backbone.is_slow or len(joint.classifier.widths) > 1
            return plain, image_features(plain, with_statistics=has_statistics)
        return features_for(self._paths, classes, self._record.backbone, self._cache)

    def _findings(self, entries: Mapping[int, Entry]) -> Iterator[Finding]:
        yield from (*self._listing.findings, *self._patients.findings, *self._without_images())
        yield from self._new_rows.findings()
        name = self._file.name
        if earlier := sum(not entry.selection for entry in entries.values()):
            copied = "" if self._has_file else f", to be copied into {name}"
            yield note("earlier", f"{counted(earlier, 'earlier label')} in {self._source}{copied}")
        for problem in () if self._has_file else self._listing.files.tables.problems[:MOST_OTHERS]:
            yield Finding("broken table", "if this table has labels, mend it first: " + problem.message, problem.hint)
        if self._has_file and self._view.table.is_adopted:
            yield note("adopted", f"{name} gets your answers and four columns; a copy stays as {name}.old")
        if self._last.groups and self._last.groups != self._record.groups and self._had_groups:
            text = f"{name} still has the patients by {' and '.join(self._last.groups)}, which count as well"
            yield Finding("old groups", text, "if they were wrong, delete their column and repeat this command")

    def _without_images(self) -> Iterator[Finding]:
        rows = self._labels.history.rows.items()
        pictures = [row.picture for key, row in rows if any(row.entry) and key not in self._labels.images]
        if paths := [own.path for own in pictures if own.sha256]:
            text = f"rows of {self._file.name} whose files are gone, changed or left out stay as they are"
            fix = "if a changed file still shows the same, empty its cell in sha256"
            yield Finding("gone images", f"{text}: {examples(paths)}", fix)
        if paths := [own.path for own in pictures if not own.sha256]:
            text = f"rows of {self._file.name} that name no file stay as they are: {examples(paths)}"
            yield Finding("other rows", text, "if the images are there, write their whole paths")

    def _renamed(self, names: Mapping[str, str]) -> Iterator[Finding]:
        staying = {*self._last.classes, *self._given_labels()} - names.keys()
        for new in dict.fromkeys(names.values()):
            old = [name for name in names if names[name] == new]
            verb = "merged {} into {}" if new in staying or old[1:] else "renamed {} to {}"
            yield note("renamed", verb.format(listed(old), new))


def _choices(record: Record, options: Options) -> Choices:
    """How to read the archive. Nobody is asked whether a named class is one."""
    keep = (*record.keep, *options.classes, *record.classes)
    choices = replace(options.choices, exclude=record.exclude, columns=record.columns, encoding=record.encoding)
    return replace(choices, match=record.match, keep=keep, drop=record.drop)


def _with_options(last: Record, options: Options) -> Record:
    """The record with the options that are named now."""
    choices = options.choices
    named = {
        "backbone": options.backbone or last.backbone,
        "groups": choices.roles.get("group", last.groups),
        "exclude": choices.exclude or last.exclude,
        "columns": dict(choices.columns) or last.columns,
        "encoding": choices.encoding or last.encoding,
        "match": choices.match or last.match,
        "keep": tuple(dict.fromkeys(own for own in (*last.keep, *choices.keep) if own not in choices.drop)),
        "drop": tuple(dict.fromkeys(own for own in (*last.drop, *choices.drop) if own not in choices.keep)),
        "size": options.size or last.size or SIZE,
        "model": options.model.run if options.model else None if options.forgets_model else last.model,
    }
    return last.model_copy(update=named)
