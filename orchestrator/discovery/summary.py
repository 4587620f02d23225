"""What `quorate init` says about the data that it has found."""

import os
import shlex
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace
from pathlib import Path

from quorate.orchestrator.discovery.columns import divide_alike
from quorate.orchestrator.discovery.data_warnings import reading_warnings
from quorate.orchestrator.discovery.decision import FEW_NAMES, Decision
from quorate.orchestrator.discovery.field_list import class_answers, values_of
from quorate.orchestrator.discovery.fields import DIGIT, ColumnField, class_candidates
from quorate.orchestrator.discovery.leak_checks import _groups
from quorate.orchestrator.discovery.options import Option, either
from quorate.orchestrator.discovery.origins import MOST_OWNERS, Origins, class_counts, unused_tables
from quorate.orchestrator.discovery.reading import Reading
from quorate.orchestrator.discovery.trial import Trial
from quorate.orchestrator.formatting import MOST_NAMES, counted, listed, plain
from quorate.schemas.experiment import Data
from quorate.workers.class_names import name_warnings
from quorate.workers.data.field_values import are_marks
from quorate.workers.data.images import Images, why_unreadable
from quorate.workers.data.owners import Owners
from quorate.workers.data.part_names import parts_of
from quorate.workers.data.table_columns import is_group_name

__all__ = ["FEW_NAMES", "MOST_NAMES", "listed", "summary"]


def summary(readings: Sequence[Reading], images: Images, owners: Owners, note: str) -> tuple[str, ...]:
    """The lines for the first reading, whose images and owners these are, and for the others. note: on the owners."""
    best, *others = readings
    trial = Trial(best, Data(name=best.name, params=dict(best.params)), images, owners, note)
    return _shown([*_found(trial), *_warnings(trial), *map(_other, others)])


def reading_lines(decision: Decision, more_warnings: Iterable[str] = ()) -> tuple[str, ...]:
    """Where each role came from, what was left out, and the warnings."""
    trial = decision.trial
    warnings = [
        f"warning: {text}"
        for text in (
            *_unused_labels(decision),
            *_unused_split(decision),
            *_words_beside_flags(decision),
            *more_warnings,
        )
    ]
    return _shown([*_found(trial), *unused_tables(decision.files, trial.data), *_warnings(trial), *warnings])


def _shown(lines: Iterable[str]) -> tuple[str, ...]:
    return tuple(plain(line.replace(f"{os.getcwd()}{os.sep}", "")) for line in lines)


def _found(trial: Trial) -> Iterator[str]:
    images, params = trial.images, trial.reading.params
    origins = Origins(images, trial.data, trial.reading.option[1::2])
    layout = " and ".join(params.get("layout", ()))
    how = (
        [f"{'roles' if '{class' in layout or 'class' in params.get('roles', ()) else 'labels'} from {params['file']}"]
        if "file" in params
        else []
    )
    groups = f" in {counted(len(set(images.groups) - {''}), 'group')}" if images.groups else ""
    yield ", ".join([f"{counted(len(images), 'image')}{groups}", *how, *([f"layout {layout}"] if layout else [])])
    if images.classes:
        yield f"{counted(len(images.classes), 'class')}: {class_counts(images)}; from {origins.of_classes}"
        if images.objective == "multi_label":
            several, without = sum(len(own) > 1 for own in images.texts), images.texts.count(())
            yield f"an image may have several labels: {several:,} have more than one, and {without:,} have none"
    else:
        yield f"captions from {origins.of_classes}"
    sizes = [f"{name} ({len(owner.images):,})" for name, owner in trial.owners.clients.items()]
    source = (
        f"from {origins.of_owners}"
        if origins.of_owners and len(sizes) > 1 and not trial.has_simulated_owners
        else trial.note
    )
    yield f"{counted(len(sizes), 'owner')}: {listed(sizes, MOST_OWNERS)}; {source}"
    if trial.owners.held_out:
        yield f"only tested on: {listed(list(trial.owners.held_out))}"
    yield from origins.domains()
    yield origins.groups()
    yield (
        f"split from {origins.of_split}{_parts(images)}" if origins.of_split else "no split is given: Quorate makes one"
    )
    yield from (*origins.joins(), *trial.reading.notes, *images.notes, *_unreadable(images))


def _parts(images: Images) -> str:
    counts = [f"{part} ({images.parts.count(part):,})" for part in ("train", "val", "test") if part in images.parts]
    return f": {', '.join(counts)}" if counts else ""


def _warnings(trial: Trial) -> list[str]:
    images, owners = trial.images, trial.owners
    texts = [
        *reading_warnings(images, owners, trial.doubts),
        *_groups(list(owners.clients.values()), " with --role split="),
    ]
    return [f"warning: {text}" for text in (*texts, *name_warnings(images.classes))]


def _unused_labels(decision: Decision) -> Iterator[str]:
    """A warning if folders were preselected, although a table says other things about most images, or more."""
    files, images = decision.files, decision.trial.images
    if decision.trial.reading.name != "folder" or files.choices.names_classes:
        return
    columns = [field for field in class_candidates(files.fields) if isinstance(field, ColumnField)]
    columns = [field for field in columns if field.column and not is_group_name(field.title)]
    columns = [field for field in columns if not field.join.matches or not field.written.startswith("../")]
    taken = {name.rpartition(":")[2] for names in files.choices.roles.values() for name in names}
    columns = [field for field in columns if field.title not in taken]
    values, labels = values_of(columns, images, files), images.labels.tolist()
    agreeing = [field for field, own in zip(columns, values, strict=True) if _agrees(own, labels)]
    if not agreeing:
        titles = {field.title for field, own in zip(columns, values, strict=True) if 2 * own.count("") <= len(own)}
        columns = [field for field in columns if field.title in titles]
        if answers := class_answers(columns):
            yield f"the classes come from the paths, but a table may have them; if so, add {either(answers)}"


def _unused_split(decision: Decision) -> Iterator[str]:
    """A warning if the reading has no split, although a field divides its images into parts such as train and test."""
    files, images = decision.files, decision.trial.images
    if images.parts or images.splits or files.choices.names_split:
        return
    fields = [field for field in files.fields if field.gives_split]
    fields = [replace(field, values=own) for field, own in zip(fields, values_of(fields, images, files), strict=True)]
    if best := max((own for own in fields if own.gives_split), key=lambda own: own.counts.total(), default=None):
        count = sum(best.counts[value] for value in parts_of(best.counts))
        option = Option(roles={"split": (best.name,)})
        yield f"the data give a split of {counted(count, 'image')}; to keep it, add {option}"


def _words_beside_flags(decision: Decision) -> Iterator[str]:
    """A warning if columns with 0 and 1 were preselected as several labels, although another column has words."""
    files, params = decision.files, decision.trial.reading.params
    if "label_columns" not in params or "one_hot" in params or files.choices.names_classes:
        return
    columns = [
        own for own in class_candidates(files.fields) if isinstance(own, ColumnField) and not are_marks(own.counts)
    ]
    if answers := class_answers([own for own in columns if not any(map(DIGIT.search, own.counts))]):
        yield f"the columns with 0 and 1 are taken as labels; if another has the classes, add {either(answers)}"


def _agrees(values: Sequence[str], labels: Sequence[int]) -> bool:
    """Whether a column divides the images as their classes do, as far as it has values for them."""
    known = [i for i, value in enumerate(values) if value]
    return divide_alike([values[i] for i in known], [labels[i] for i in known]) and 2 * len(known) >= len(values)


def _unreadable(images: Images) -> Iterator[str]:
    if not images.skipped:
        return
    yield f"left out (unreadable): {len(images.skipped):,}; {why_unreadable(images.skipped[0])}"
    if lost := sorted(_folders(images.skipped) - _folders(images.paths)):
        highest = [str(folder) for folder in lost if folder.parent not in lost]
        yield f"warning: no file can be read in {listed(highest)}"


def _folders(paths: Sequence[Path]) -> set[Path]:
    return {above for folder in {path.parent for path in paths} for above in (folder, *folder.parents)}


def _other(reading: Reading) -> str:
    facts = [counted(reading.images, "image")]
    facts += [f"classes {listed(sorted(reading.classes), FEW_NAMES)}"] if reading.classes else []
    facts += [f"owners {listed(reading.owners, FEW_NAMES)}"] if reading.owners else []
    words = [*reading.option, "--force"] if reading.name == "folder" else ["quorate", "init", *reading.option]
    return f"another reading ({'; '.join(facts)}): {shlex.join(words)}"
