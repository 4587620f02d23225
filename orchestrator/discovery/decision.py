"""Takes the reading that the user has chosen, or the preselected one. Asks if that one is doubtful."""

import re
from collections import Counter
from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from itertools import chain
from pathlib import Path

from quorate.infra.formats.tables import WrongEncoding
from quorate.orchestrator.discovery.check.doubts import STRAY, Doubt
from quorate.orchestrator.discovery.check.trial import Trial, try_reading
from quorate.orchestrator.discovery.option_hints import with_options
from quorate.orchestrator.discovery.options import Answer, Option, Question, either
from quorate.orchestrator.discovery.propose.columns import divide_alike
from quorate.orchestrator.discovery.propose.fields import ColumnField, Field, PathField, class_candidates
from quorate.orchestrator.discovery.propose.files import Files
from quorate.orchestrator.discovery.propose.other_files import with_caveats
from quorate.orchestrator.discovery.propose.search import readings_of
from quorate.orchestrator.discovery.propose.tables import tables_among
from quorate.orchestrator.discovery.reading import COLUMN_OF, Choices, Reading
from quorate.orchestrator.discovery.show.field_list import class_answers, values_of
from quorate.orchestrator.discovery.twins import signature
from quorate.orchestrator.formatting import counted, listed
from quorate.schemas.errors import ConfigError, DataError
from quorate.workers.data._opened_once import remembering_files
from quorate.workers.data.findings import Finding, note
from quorate.workers.data.images import Images
from quorate.workers.data.reading.fields import MAIN
from quorate.workers.data.reading.old_keys import TARGETS
from quorate.workers.data.reading.path_patterns import literal

WINDOWS = "cp1252"

FEW_NAMES = 4
"""Names in a short description."""


@dataclass(frozen=True)
class Decision:
    """The reading to write down, and others that were not tried."""

    trial: Trial
    others: Sequence[Reading]
    files: Files


class DoubtfulReading(Question):
    """The question about a preselected reading that works, but may not be meant."""

    def __init__(self, decision: Decision, doubts: Sequence[str], answers: Sequence[Answer]) -> None:
        super().__init__(f"{decision.files.source}: {doubts[0]}", answers)
        self.decision = decision


def decide(source: Path, choices: Choices, cache: Path, *, is_site: bool = False) -> Decision:
    """How to read a folder or a table. Raises Question, DataError, ConfigError."""
    with remembering_files():
        try:
            return _decided(Files(source, choices), cache, is_site=is_site)
        except DataError as e:
            if isinstance(e, WrongEncoding) and not choices.encoding:
                return _in_old_encoding(e, source, choices, cache, is_site=is_site)
            for error in (e, *e.others):
                error.hint = with_options(error.hint)
            raise
        except ConfigError as e:
            e.hint = with_options(e.hint)
            raise


def confirming_option(reading: Reading) -> Option:
    """The option with which the user chooses a reading in spite of doubts."""
    recipe = reading.recipe
    if reading.huggingface:
        return Option(columns={key: str(name) for key, name in reading.huggingface.params.items() if key in TARGETS})
    if reading.is_folder:
        return Option.of(reading)
    if recipe.flags:
        return Option(roles={"class": ("+".join(recipe.flags),)})
    title = recipe.main_column(recipe.target)
    name = title if recipe.tables[MAIN].header else title.removeprefix("column")
    return Option(columns={COLUMN_OF.get(recipe.target, recipe.target): name})


def _decided(files: Files, cache: Path, *, is_site: bool, may_exclude: bool = True) -> Decision:
    try:
        best, *others = readings_of(files, cache)
        decision = Decision(_tried(best, others, files, cache, is_site=is_site), others, files)
    except DataError as e:
        _name_tables(e, files)
        raise
    doubts = [doubt for doubt in decision.trial.doubts if _needs_answer(doubt, decision)]
    curable = doubts or _strays(decision)
    answers = [answer for doubt in curable for answer in _cures(doubt, decision)]
    if answers and answers[0][0].exclude and may_exclude and _largest_has_all(decision):
        fewer = Files(files.source, answers[0][0].added_to(files.choices))
        sizes = Counter(decision.trial.images.clients or decision.trial.images.domains)
        counts = listed([f"{name} has {counted(size, 'image')}" for name, size in sizes.most_common()])
        decision = _decided(fewer, cache, is_site=is_site, may_exclude=False)
        return _with_note(decision, f"{answers[0][1]} is read, because {curable[0].text}; {counts}")
    if doubts:
        answers += [(confirming_option(decision.trial.reading), "the same reading, in spite of this")]
        distinct = {str(option): (option, gives) for option, gives in answers}
        raise DoubtfulReading(decision, [_without_advice(doubt.text) for doubt in doubts], list(distinct.values()))
    return decision


def _strays(decision: Decision) -> list[Doubt]:
    """Copies and strays that were preselected as owners stay out also if the user names the field of the classes."""
    choices = decision.files.choices
    are_chosen = choices.layout or choices.roles.keys() & {"owner", "domain"}
    doubts = [] if are_chosen else decision.trial.doubts
    return [doubt for doubt in doubts if doubt.role == "owners" and doubt.kind in ("copies", "stray")]


def _owners_by_size(images: Images) -> list[str]:
    """The owners, first that with the most different files. An oversampled copy comes after its original."""
    owners = images.clients or images.domains
    sizes = Counter(owners)
    different = Counter(owner for owner, _ in set(zip(owners, map(signature, images.paths), strict=True)))
    return sorted(sizes, key=lambda owner: (-different[owner], sizes[owner]))


def _largest_has_all(decision: Decision) -> bool:
    """Whether the other owners add next to nothing to the files of the largest, so that nobody need be asked.

    If the user has chosen the classes, a copy with another class adds something.
    """
    images = decision.trial.images
    owners = images.clients or images.domains
    largest = _owners_by_size(images)[0]
    labels = images.labels.tolist() if decision.files.choices.names_classes else [0] * len(images)
    files = list(zip(map(signature, images.paths), labels, strict=True))
    kept = {file for file, owner in zip(files, owners, strict=True) if owner == largest}
    return len(set(files) - kept) <= STRAY * len(images)


def _tried(best: Reading, others: Sequence[Reading], files: Files, cache: Path, *, is_site: bool) -> Trial:
    """The trial of the best reading. If that is a broken table, folders with the same classes take its place."""
    try:
        return try_reading(best, files, cache, is_site=is_site)
    except DataError as e:
        folders = next((r for r in others[:1] if r.is_folder and r.classes.keys() == best.classes.keys()), None)
        if folders and best.recipe.file:
            folders = folders.with_findings(Finding("broken table", f"a table is not used: {e}"))
            return try_reading(folders, files, cache, is_site=is_site)
        if not (e.hint or files.choices.names_classes):
            e.hint = either(with_caveats(class_answers(class_candidates(files.fields)), files))
        raise


def _needs_answer(doubt: Doubt, decision: Decision) -> bool:
    """A doubt about what the user has chosen is only a warning. So is one that plain class folders may raise."""
    choices = decision.files.choices
    if not doubt.is_grave or choices.names_classes or (doubt.role == "owners" and "owner" in choices.roles):
        return False
    if doubt.role == "classes" and doubt.kind in ("rare", "copies"):
        return any(not isinstance(field, PathField) or field.span is None for field in _rivals(decision))
    return True


def _cures(doubt: Doubt, decision: Decision) -> Iterator[Answer]:
    trial = decision.trial
    if doubt.renames:
        yield Option(classes=doubt.renames), "one class"
    elif doubt.role == "owners" and doubt.kind in ("copies", "stray") and trial.reading.is_folder:
        largest, *others = _owners_by_size(trial.images)
        yield (
            Option(exclude=tuple(_highest_folder(name, decision.files.tree.images) for name in others)),
            f"only {largest}" + " of these" * bool(len(trial.reading.dropped) > STRAY * len(trial.images)),
        )
    elif doubt.role == "owners":
        yield Option(roles={"owner": ()}), "no owners"
    elif doubt.kind == "untested" and trial.images.groups and decision.files.choices.roles.get("group"):
        yield Option(roles={"group": ()}), "no groups; or choose a field with more values"
    else:
        yield from with_caveats(class_answers(_rivals(decision)), decision.files)


def _highest_folder(name: str, paths: Sequence[str]) -> str:
    """A pattern for an owner's folder that spares a deeper one with the same name, such as the class `other`."""
    folders = (path.lower().split("/")[:-1] for path in paths)
    levels = {own.index(name.lower()) for own in folders if name.lower() in own}
    return f"./{'*/' * min(levels)}{literal(name)}" if len(levels) > 1 else literal(name)


def _rivals(decision: Decision) -> list[Field]:
    """The other fields that could hold the classes: they divide the images in another way, or cover more of them."""
    images = decision.trial.images
    labels, candidates = images.labels.tolist(), class_candidates(decision.files.fields)
    values = values_of(candidates, images, decision.files)
    pairs = zip(candidates, values, strict=True)
    return [
        field
        for field, own in pairs
        if not divide_alike(own, labels)
        or len(field.counts) > len(set(own))
        or (isinstance(field, ColumnField) and field.counts.total() > len(own))
    ]


def _in_old_encoding(error: DataError, source: Path, choices: Choices, cache: Path, *, is_site: bool) -> Decision:
    """Read a table that is not UTF-8, if its encoding changes no name. Raises that error with the option otherwise."""
    encoding = Option(encoding=WINDOWS)
    try:
        decision = _decided(Files(source, encoding.added_to(choices)), cache, is_site=is_site)
    except Question as q:
        raise Question(q.message, [(encoding.then(option), gives) for option, gives in q.answers]) from None
    except DataError:
        raise DataError(error.message, hint="save it as UTF-8, or name its encoding with --encoding") from None
    images = decision.trial.images
    names = {*images.classes, *images.clients, *images.domains, *map(str, images.skipped), *chain(*images.texts)}
    if not all(map(str.isascii, names)):
        gives = f"if it is from Windows in Western Europe: classes {listed(images.classes, FEW_NAMES)}"
        raise Question(error.message, [(encoding, gives)]) from None
    return _with_note(decision, f"the table is not UTF-8; no name depends on that, so it is read as {WINDOWS}")


def _with_note(decision: Decision, text: str) -> Decision:
    reading = decision.trial.reading.with_findings(note("decided", text))
    return replace(decision, trial=replace(decision.trial, reading=reading))


def _without_advice(text: str) -> str:
    return re.sub(r" \([^()]*\)$", "", text)


def _name_tables(error: DataError, files: Files) -> None:
    """Add the tables of a folder to a refusal that names none, because the labels may be in one of them."""
    with suppress(DataError):
        tables = [] if files.is_table else tables_among(files.tree)
        tables = [path for path in tables if not path.lower().endswith(".txt")]
        if isinstance(error, Question) and tables and error.answers[0][0].roles:
            offered = {own.table for own in files.fields if isinstance(own, ColumnField)}
            tables = [path for path in tables if files.tree.root / path not in offered]
        if tables and not files.choices.roles and not any(Path(path).name in str(error) for path in tables):
            start = " Tables" if error.message.endswith("?") else "; tables"
            error.message += f"{start} that were seen but not used: {listed(tables, FEW_NAMES)}"
