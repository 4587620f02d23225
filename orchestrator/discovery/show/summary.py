"""What `quorate init` says about the data that it has found."""

import os
from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from pathlib import Path

from quorate.orchestrator.discovery.check.copy_warnings import copy_warnings
from quorate.orchestrator.discovery.check.data_warnings import reading_warnings
from quorate.orchestrator.discovery.check.leak_checks import _groups
from quorate.orchestrator.discovery.check.role_advice import role_advice
from quorate.orchestrator.discovery.check.trial import Trial
from quorate.orchestrator.discovery.decision import Decision
from quorate.orchestrator.discovery.option_hints import with_options
from quorate.orchestrator.discovery.propose.table_rows import images_of
from quorate.orchestrator.discovery.show.origins import (
    MOST_OWNERS,
    Origins,
    class_counts,
    other_files_warnings,
    unused_tables,
)
from quorate.orchestrator.formatting import counted, listed, plain
from quorate.workers.class_names import name_warnings
from quorate.workers.data.findings import Finding, left_out
from quorate.workers.data.images import Images, why_unreadable
from quorate.workers.data.owners import Owners
from quorate.workers.data.train_test_split import PARTS


def reading_lines(decision: Decision, more_warnings: Iterable[str] = ()) -> tuple[str, ...]:
    """Where each role came from, what was left out, and the warnings."""
    trial = decision.trial
    is_said = any(doubt.kind == "copies" and doubt.is_grave for doubt in trial.doubts)
    copies = () if is_said else copy_warnings(trial.images, decision.files.tree.root)
    warnings = [f"warning: {text}" for text in (*role_advice(decision), *copies, *more_warnings)]
    warnings += other_files_warnings(decision.files, trial.data)
    unused = [*map(str, _without_a_row(decision)), *unused_tables(decision.files, trial.data)]
    lines, root = _shown([*_found(trial), *unused, *_warnings(trial), *warnings]), decision.files.tree.root
    return tuple(line.replace(f" {root}{os.sep}", f" {root.name}{os.sep}") for line in lines)


def _without_a_row(decision: Decision) -> list[Finding]:
    """The images that a table of exact paths does not list. Its data set sees no other files."""
    files, recipe = decision.files, decision.trial.reading.recipe
    if recipe.root or not (family := files.family_of(recipe)):
        return []
    named = {path for columns, fields in family.members for path in images_of(columns, fields, files.tables.index)}
    return left_out([path for path in files.tree.images if path not in named], "not in the table")


def _shown(lines: Iterable[str]) -> tuple[str, ...]:
    return tuple(plain(with_options(line).replace(f"{os.getcwd()}{os.sep}", "")) for line in lines)


def _found(trial: Trial) -> Iterator[str]:
    images, recipe = trial.images, trial.reading.recipe
    origins = Origins(images, trial.data, trial.reading.usual_layout)
    layout = " and ".join(recipe.layout)
    has_labels = recipe.flags or recipe.main_column(recipe.target)
    how = [f"{'labels' if has_labels else 'roles'} from {recipe.file}"] if recipe.file else []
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
    yield from () if trial.has_simulated_owners or len(sizes) < 2 else _respelled(trial.owners)
    if trial.owners.held_out:
        yield f"only tested on: {listed(list(trial.owners.held_out))}"
    yield from origins.domains()
    yield origins.groups()
    yield (
        f"split from {origins.of_split}{_parts(trial)}" if origins.of_split else "no split is given: Quorate makes one"
    )
    yield from (*origins.joins(), *map(Finding.line, trial.reading.findings), *images.notes, *_unreadable(images))


def _respelled(owners: Owners) -> list[str]:
    """A line on the owners whose names in the data have letters that a run's names cannot have."""
    names = {name: (owner.images.clients or owner.images.domains)[0] for name, owner in owners.clients.items()}
    pairs = [f"{name} is {own}" for name, own in names.items() if not own.isascii()]
    return [f"owners get names in ASCII: {listed(pairs, MOST_OWNERS)}"] if pairs else []


def _parts(trial: Trial) -> str:
    """Validation images that Quorate adds are counted after it has kept the groups together."""
    sizes = Counter(trial.images.parts)
    if trial.images.is_val_added:
        val = sum(len(owner.parts.val) for owner in trial.owners.clients.values())
        sizes["train"], sizes["val"] = sizes["train"] + sizes["val"] - val, val
    counts = [f"{part} ({sizes[part]:,})" for part in PARTS if sizes[part]]
    given = f"; val is part of the {sizes['train'] + sizes['val']:,} given for training" * trial.images.is_val_added
    return f": {', '.join(counts)}{given}" if counts else ""


def _warnings(trial: Trial) -> list[str]:
    images, owners = trial.images, trial.owners
    texts = [
        *reading_warnings(images, owners, trial.doubts),
        *_groups(list(owners.clients.values()), " with --role split="),
    ]
    return [f"warning: {text}" for text in (*texts, *name_warnings(images.classes))]


def _unreadable(images: Images) -> Iterator[str]:
    if not images.skipped:
        return
    why = "unreadable" if any(map(os.path.lexists, images.skipped)) else "listed, but missing"
    yield f"left out ({why}): {len(images.skipped):,}; {why_unreadable(images.skipped[0])}"
    if lost := sorted(_folders(images.skipped) - _folders(images.paths)):
        highest = [str(folder) for folder in lost if folder.parent not in lost]
        yield f"warning: no file can be read in {listed(highest)}"


def _folders(paths: Sequence[Path]) -> set[Path]:
    return {above for folder in {path.parent for path in paths} for above in (folder, *folder.parents)}
