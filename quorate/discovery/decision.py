"""Takes the reading that the user has chosen, or the preselected one. Asks if that one is doubtful.

Only grave doubts (see `check.doubts`) lead to a question; the others are warnings. The question shows one reading in
full, so that one more command can settle the classes, the groups and the split.
"""

from collections import Counter
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from quorate.data._opened_once import remembering_files
from quorate.data.findings import Finding
from quorate.data.reading.path_patterns import literal
from quorate.discovery.check.doubts import STRAY, other_spellings
from quorate.discovery.check.role_advice import unread_labels
from quorate.discovery.check.trial import Trial, found_by_name, try_reading
from quorate.discovery.check.unused_tables import broken_tables, check_unused_logs
from quorate.discovery.options import Answer, Option, Question, either
from quorate.discovery.propose.class_answers import class_answers
from quorate.discovery.propose.columns import divide_alike
from quorate.discovery.propose.fields import ColumnField, Field, PathField, class_candidates
from quorate.discovery.propose.files import Files
from quorate.discovery.propose.search import best_reading
from quorate.discovery.reading import Choices
from quorate.discovery.twins import signature
from quorate.infra.formats.tables import WrongEncoding
from quorate.schemas.errors import DataError


@dataclass(frozen=True)
class Decision:
    """The reading to write down."""

    trial: Trial
    files: Files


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
    except Question as question:
        if choices.match or Option(match="name") not in (option for option, _ in question.answers):
            raise
        texts = [question.message, *_also_matched(source, Option(match="name").added_to(choices), cache)]
        raise Question("; the same answer counts for ".join(dict.fromkeys(texts)), question.answers) from None


def _also_matched(source: Path, choices: Choices, cache: Path) -> list[str]:
    """Describe the tables that find their images only by name. A question about rows gets its first answer."""
    with suppress(DataError):
        files = Files(source, choices)
        try:
            reading = _tried(files, cache, is_site=False).trial.reading
        except Question as question:
            answered = question.answers[0][0].added_to(choices) if question.answers else choices
            is_new = {*answered.keep, *answered.drop} != {*choices.keep, *choices.drop}
            return _also_matched(source, answered, cache) if is_new else []
        return [finding.text for finding in found_by_name(reading.recipe, files)]
    return []


def _decide(files: Files, cache: Path, *, is_site: bool) -> Decision:
    """Try the best reading, and ask about its doubts."""
    decision = _tried(files, cache, is_site=is_site)
    if doubts := _open_doubts(decision):
        answers = [answer for doubt in doubts for answer in _answers_to(doubt, decision)]
        answers.append((Option.confirming(decision.trial.reading), "the same reading, in spite of this"))
        distinct = {str(option): (option, gives) for option, gives in answers}
        raise DoubtfulReading(decision, doubts[0].text, list(distinct.values()))
    check_unread_tables(decision)
    if not is_site and (answers := _owner_columns(decision)):
        raise DoubtfulReading(decision, "which column has the owners?", answers)
    return decision


def check_unread_tables(decision: Decision, may_count: Callable[[ColumnField], bool] = lambda _: True) -> None:
    """Raise DoubtfulReading if the paths were preselected for the classes, beside a table that may have them.

    may_count: whether a column is worth the question.
    """
    trial = decision.trial
    files = decision.files
    if files.choices.names_classes or not (trial.reading.is_folder and trial.images.classes):
        return
    doubt = "the classes would come from the paths, but "
    of_paths = Option.confirming(trial.reading), "the classes of the paths"
    if columns := list(filter(may_count, unread_labels(trial, files))):
        doubt += f"{columns[0].table.name} may have them"
        raise DoubtfulReading(decision, doubt, [*class_answers(columns), of_paths])
    if problem := next(broken_tables(files, trial.images), None):
        raise DoubtfulReading(decision, f"{doubt}a table that may have them must be mended: {problem}", [of_paths])


def _tried(files: Files, cache: Path, *, is_site: bool) -> Decision:
    reading = best_reading(files, cache)
    check_unused_logs(reading.recipe, files)
    try:
        return Decision(try_reading(reading, files, cache, is_site=is_site), files)
    except DataError as error:
        if not (error.hint or files.choices.names_classes or reading.recipe.target == "caption"):
            error.hint = either(class_answers(class_candidates(files.fields)))
        raise


def _owner_columns(decision: Decision) -> list[Answer]:
    """Return the columns whose titles name owners, if there are several that disagree."""
    recipe = decision.trial.reading.recipe
    files = decision.files
    if "owner" in files.choices.roles or not (recipe.main_column("owner") and (family := files.family_of(recipe))):
        return []
    columns = family.members[0][0]
    others = columns.other_owners()
    return [columns.answer("client", own) for own in (columns.roles["client"], *others)] if others else []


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
    trial = decision.trial
    files = decision.files
    if doubt.kind == "spelling":
        return [(Option(classes=other_spellings(trial.images)), "one class")]
    if _is_about_extra_folders(doubt, trial):
        return [_only_main_owner(decision)]
    if doubt.role == "owner":
        return [(Option(roles={"owner": ()}), "no owners")]
    if doubt.kind == "untested" and trial.images.groups and files.choices.roles.get("group"):
        return [(Option(roles={"group": ()}), "no groups; or choose a field with more values")]
    return class_answers(_other_class_fields(decision))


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
