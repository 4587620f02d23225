"""Takes the reading that the user has chosen, or the preselected one. Asks if that one is doubtful.

Only grave doubts (see `check.doubts`) lead to a question; the others are warnings. The question shows one reading in
full, so that one more command can settle the classes, the groups and the split.
"""

from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass, replace
from pathlib import Path

from quorate.data._opened_once import remembering_files
from quorate.data.findings import Finding, note
from quorate.data.reading.fields import MAIN
from quorate.data.reading.old_keys import TARGETS
from quorate.data.reading.path_patterns import literal
from quorate.discovery.check.doubts import STRAY, other_spellings
from quorate.discovery.check.trial import Trial, try_reading
from quorate.discovery.options import Answer, Option, Question, either
from quorate.discovery.propose.class_answers import class_answers
from quorate.discovery.propose.columns import MOST_OPTIONS, divide_alike
from quorate.discovery.propose.fields import ColumnField, Field, PathField, class_candidates
from quorate.discovery.propose.files import Files
from quorate.discovery.propose.search import readings_of
from quorate.discovery.propose.titles import title_of
from quorate.discovery.reading import COLUMN_OF, Choices, Reading
from quorate.discovery.twins import signature
from quorate.infra.formats.tables import WrongEncoding
from quorate.infra.terminal.formatting import counted, listed
from quorate.schemas.advice import Flag, advise
from quorate.schemas.errors import DataError


@dataclass(frozen=True)
class Decision:
    """The reading to write down, and others that were not tried.

    question: what to ask if somebody can answer. The reading has a warning that says the same.
    """

    trial: Trial
    others: Sequence[Reading]
    files: Files
    question: Question | None = None


class DoubtfulReading(Question):
    """The question about a preselected reading that works, but may not be meant."""

    def __init__(self, decision: Decision, doubt: str, answers: Sequence[Answer]) -> None:
        super().__init__(f"{decision.files.source}: {doubt}", answers)
        self.decision = decision


@remembering_files()
def decide(source: Path, choices: Choices, cache: Path, *, is_site: bool = False) -> Decision:
    """Decide how to read a folder or a table. Raises Question, DataError, ConfigError."""
    try:
        return _decide(Files(source, choices), cache, is_site=is_site)
    except WrongEncoding as error:
        if choices.encoding:
            raise
        answer = Option(encoding="cp1252"), "if it is from Windows in Western Europe; otherwise save it as UTF-8"
        raise Question(error.message, [answer]) from None


def _decide(files: Files, cache: Path, *, is_site: bool) -> Decision:
    """Try the best reading, leave out owners that add nothing, and ask about the doubts that remain."""
    decision = _try_best(files, cache, is_site=is_site)
    if doubt := _needless_owners(decision):
        option, kept = _only_main_owner(decision)
        sizes = Counter(decision.trial.images.clients or decision.trial.images.domains)
        counts = listed([f"{name} has {counted(size, 'image')}" for name, size in sizes.most_common()])
        decision = _try_best(Files(files.source, option.added_to(files.choices)), cache, is_site=is_site)
        undo = advise(" (to keep them, add {})", Flag("role", {"owner": "FIELD"})) if doubt.kind == "stray" else ""
        decision = _with_note(decision, note("one owner", f"{kept} is read, because {doubt.text}; {counts}" + undo))
    if doubts := _open_doubts(decision):
        answers = [answer for doubt in doubts for answer in _answers_to(doubt, decision)]
        answers.append((confirming_option(decision.trial.reading), "the same reading, in spite of this"))
        distinct = {str(option): (option, gives) for option, gives in answers}
        raise DoubtfulReading(decision, doubts[0].text, list(distinct.values()))
    for role, what in {"owner": "owners", "labels": "labels", "class": "classes"}.items():
        decision = _with_rivals(decision, role, what)
    return decision


def _with_rivals(decision: Decision, role: str, what: str) -> Decision:
    """Add a warning and a question if the titles of other columns fit a role as well as the guessed one.

    Scripts rely on the guess, unless a group such as `Pathology` speaks for a rival. Then it raises that Question.
    """
    recipe, files = decision.trial.reading.recipe, decision.files
    key, name = COLUMN_OF.get(role, role), "class" if role == "labels" else role
    if name in files.choices.roles or not (recipe.main_column(role) and (family := files.family_of(recipe))):
        return decision
    columns = family.members[0][0]
    if not (rivals := columns.rivals(key)[: MOST_OPTIONS - 1]):
        return decision
    doubt, sheet, place = f"which column has the {what}?", columns.sheet, columns.roles[key]
    answers = [columns.answer(key, own) for own in (place, *rivals)]
    if name == "class" and any(title_of(sheet, own).is_of_image for own in rivals):
        raise Question(f"{files.source}: {doubt}", answers)
    names = {own.title: own.name for own in files.fields if isinstance(own, ColumnField) and own.table == family.file}
    titles = [family.column(sheet, own) for own in rivals]
    others = either([(Option(roles={name: (names.get(title, title),)}), "") for title in titles])
    text = (
        f"the {what} come from the column {sheet.header[place]!r}, but {' or '.join(map(repr, titles))} may have them"
    )
    warning = Finding("other column", text, option="if so, add " + others, role=name)
    return replace(_with_note(decision, warning), question=DoubtfulReading(decision, doubt, answers))


def _try_best(files: Files, cache: Path, *, is_site: bool) -> Decision:
    """Try the likeliest reading. If that is a broken table, folders with the same classes take its place."""
    best, *others = readings_of(files, cache)
    try:
        return Decision(try_reading(best, files, cache, is_site=is_site), others, files)
    except DataError as error:
        if best.recipe.file and others and others[0].is_folder and others[0].classes.keys() == best.classes.keys():
            folders = others[0].with_findings(Finding("broken table", f"a table is not used: {error}"))
            return Decision(try_reading(folders, files, cache, is_site=is_site), others, files)
        if not (error.hint or files.choices.names_classes or best.recipe.target == "caption"):
            error.hint = either(class_answers(class_candidates(files.fields), files))
        raise


def _open_doubts(decision: Decision) -> list[Finding]:
    """Return the doubts that the user must settle. A doubt about the user's own choice is only a warning."""
    choices = decision.files.choices
    if choices.names_classes:
        return []
    doubts = [own for own in decision.trial.doubts if own.is_grave and own.role not in choices.roles]
    # Correct class folders can be small or share files, so these doubts need a column or another level as a rival.
    weak = [own for own in doubts if own.role == "class" and own.kind in ("rare", "copies")]
    if weak and all(isinstance(field, PathField) and field.span for field in _other_class_fields(decision)):
        return [own for own in doubts if own not in weak]
    return doubts


def _answers_to(doubt: Finding, decision: Decision) -> list[Answer]:
    """Return the options that would remove a doubt."""
    trial, files = decision.trial, decision.files
    if doubt.kind == "spelling":
        return [(Option(classes=other_spellings(trial.images)), "one class")]
    if _is_about_extra_folders(doubt, trial):
        return [_only_main_owner(decision)]
    if doubt.role == "owner":
        return [(Option(roles={"owner": ()}), "no owners")]
    if doubt.kind == "untested" and trial.images.groups and files.choices.roles.get("group"):
        return [(Option(roles={"group": ()}), "no groups; or choose a field with more values")]
    return class_answers(_other_class_fields(decision), files)


def confirming_option(reading: Reading) -> Option:
    """The option with which the user chooses a reading in spite of doubts."""
    recipe = reading.recipe
    if reading.huggingface:
        return Option(columns={key: str(name) for key, name in reading.huggingface.params.items() if key in TARGETS})
    if reading.is_folder and recipe.target == "caption":
        return Option(roles={"caption": tuple(map(str, recipe.roles["caption"]))})
    if reading.is_folder:
        return Option.of(reading)
    if recipe.flags:
        return Option(roles={"class": ("+".join(recipe.flags),)})
    title = recipe.main_column(recipe.target)
    name = title if recipe.tables[MAIN].header else title.removeprefix("column")
    return Option(columns={COLUMN_OF.get(recipe.target, recipe.target): name})


def _other_class_fields(decision: Decision) -> list[Field]:
    """Return the fields that could hold the classes, and divide the images in another way or cover more of them."""
    images, files = decision.trial.images, decision.files
    labels, candidates = images.labels.tolist(), class_candidates(files.fields)
    return [
        field
        for field, read in zip(candidates, files.for_images(candidates, images), strict=True)
        if not divide_alike(read.values, labels)
        or len(field.counts) > len(set(read.values))
        or (isinstance(field, ColumnField) and field.counts.total() > len(images))
    ]


def _is_about_extra_folders(doubt: Finding, trial: Trial) -> bool:
    """Whether a doubt says that folders of copies or illustrations were taken for owners."""
    return doubt.role == "owner" and doubt.kind in ("copies", "stray") and trial.reading.is_folder


def _needless_owners(decision: Decision) -> Finding | None:
    """Return the doubt about preselected owners that add next to nothing to the main one, if there is one."""
    trial, choices = decision.trial, decision.files.choices
    doubt = next((own for own in trial.doubts if _is_about_extra_folders(own, trial)), None)
    if not doubt or choices.layout or "owner" in choices.roles or (choices.names_classes and "domain" in choices.roles):
        return None
    if next((own for own in _open_doubts(decision) if _answers_to(own, decision)), doubt) is not doubt:
        return None  # the classes must be settled first
    images, main = trial.images, _owners_by_size(trial)[0]
    # If the user has chosen the classes, a copy with another class adds something.
    labels = images.labels.tolist() if choices.names_classes else [0] * len(images)
    pictures = list(zip(map(signature, images.paths), labels, strict=True))
    kept = {own for own, owner in zip(pictures, images.clients or images.domains, strict=True) if owner == main}
    return doubt if len(set(pictures) - kept) <= STRAY * len(images) else None


def _owners_by_size(trial: Trial) -> list[str]:
    """Sort the owners by their numbers of different files. An oversampled copy comes after its original."""
    owners = trial.images.clients or trial.images.domains
    sizes = Counter(owners)
    different = Counter(owner for owner, _ in set(zip(owners, map(signature, trial.images.paths), strict=True)))
    return sorted(sizes, key=lambda owner: (-different[owner], sizes[owner]))


def _only_main_owner(decision: Decision) -> Answer:
    """Return the answer that excludes the folders of all owners but the largest."""
    main, *others = _owners_by_size(decision.trial)
    option = Option(exclude=tuple(_highest_folder(name, decision.files.tree.images) for name in others))
    has_unread_images = len(decision.trial.reading.dropped) > STRAY * len(decision.trial.images)
    return option, f"only {main} of these" if has_unread_images else f"only {main}"


def _highest_folder(name: str, paths: Sequence[str]) -> str:
    """A pattern for an owner's folder that spares a deeper one with the same name, such as the class `other`."""
    folders = (path.lower().split("/")[:-1] for path in paths)
    levels = {own.index(name.lower()) for own in folders if name.lower() in own}
    return f"./{'*/' * min(levels)}{literal(name)}" if len(levels) > 1 else literal(name)


def _with_note(decision: Decision, finding: Finding) -> Decision:
    reading = decision.trial.reading.with_findings(finding)
    return replace(decision, trial=replace(decision.trial, reading=reading))
