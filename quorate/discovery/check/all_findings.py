"""Collects all that `quorate init` has to say about a trial. A new check gets a line here."""

import os
from collections.abc import Iterator, Sequence
from pathlib import Path

from quorate.data.class_names import name_findings
from quorate.data.findings import Finding, left_out
from quorate.data.images import Images, why_unreadable
from quorate.data.reading.recipe import Recipe
from quorate.discovery.check.data_warnings import data_findings
from quorate.discovery.check.group_advice import alike_images
from quorate.discovery.check.leak_checks import identical_files, identical_tests, shared_groups
from quorate.discovery.check.role_advice import role_advice
from quorate.discovery.check.trial import Trial
from quorate.discovery.check.unused_tables import table_findings
from quorate.discovery.propose.captions import lines_or_reports, unused_captions
from quorate.discovery.propose.files import Files
from quorate.discovery.propose.table_rows import images_of
from quorate.infra.terminal.formatting import listed
from quorate.schemas.advice import Flag
from quorate.schemas.alike_images import Pair


def all_findings(trial: Trial, files: Files, pairs: Sequence[Pair]) -> list[Finding]:
    """Return the notes, and then the warnings. pairs: the closest pairs of images."""
    images, recipe = trial.images, trial.reading.recipe
    are_most_copies = any(doubt.kind == "copies" and doubt.is_grave for doubt in trial.doubts)
    findings = [
        *trial.reading.findings,
        *images.findings,
        *_unreadable(images),
        *_unused_meanings(recipe, files),
        *([] if images.selection else _without_a_row(recipe, files)),
        *table_findings(recipe, files),
        *lines_or_reports(recipe, files),
        *unused_captions(recipe, files),
        *data_findings(images, trial.tested_owners),
        *trial.doubts,
        *shared_groups(list(trial.owners.clients.values())),
        *name_findings(images.classes),
        *role_advice(trial, files),
        *([] if are_most_copies else identical_files(images, trial.twins)),
        *identical_tests(trial.owners, images, trial.twins),
        *alike_images(pairs, trial, files),
    ]
    return sorted(findings, key=lambda finding: finding.level == "warning")


def _without_a_row(recipe: Recipe, files: Files) -> list[Finding]:
    """The images that a table of exact paths does not list. Its data set sees no other files."""
    if recipe.root or not (family := files.family_of(recipe)):
        return []
    named = {path for columns, fields in family.members for path in images_of(columns, fields, files.tables.index)}
    return left_out([path for path in files.tree.images if path not in named], "not in the table")


def _unused_meanings(recipe: Recipe, files: Files) -> Iterator[Finding]:
    if files.choices.unknown_labels and not recipe.label_columns:
        text = Flag("unknown") + " is not used: it needs several labels per image, with a column of 0 and 1 for each"
        yield Finding("unused meanings", text)


def _unreadable(images: Images) -> Iterator[Finding]:
    if not images.skipped:
        return
    why = "unreadable" if any(map(os.path.lexists, images.skipped)) else "listed, but missing"
    text = f"left out ({why}): {len(images.skipped):,}; {why_unreadable(images.skipped[0])}"
    yield Finding(why, text, level="left out", paths=list(map(str, images.skipped)))
    if lost := sorted(_folders(images.skipped) - _folders(images.paths)):
        highest = [str(folder) for folder in lost if folder.parent not in lost]
        yield Finding("unreadable folders", f"no file can be read in {listed(highest)}", paths=highest)


def _folders(paths: Sequence[Path]) -> set[Path]:
    return {above for folder in {path.parent for path in paths} for above in (folder, *folder.parents)}
