"""Finds the record of a run's split, which knows by their contents the images that its model has learned from."""

from pathlib import Path

from quorate.orchestrator.experiment.starting_model import split_of
from quorate.orchestrator.use.labelled.source import Labelled
from quorate.orchestrator.use.open_model import Opened
from quorate.orchestrator.use.scoring.columns import column_cells
from quorate.schemas.names import reading
from quorate.schemas.splits import SplitRecord
from quorate.workers.data.reading.cells import id_key
from quorate.workers.data.reading.fields import MAIN, columns_in
from quorate.workers.data.reading.tables import plain
from quorate.workers.data.run_split import SiteRecords
from quorate.workers.data.split_records import LEARNED_FROM, group_key, key_set
from quorate.workers.governance.site_file import site_here


def record_of(opened: Opened, labelled: Labelled, site_file: Path | None) -> SplitRecord | None:
    """The record of the model's run, with the images that it was adapted to. Raises ConfigError."""
    record = _of_run(opened, labelled, site_file)
    further = [step.contents for step in opened.adapter.facts.adaptations]
    further += _respelled_groups(record, labelled) if record else ()
    if not further:
        return record
    record = record or SplitRecord(keys={}, is_complete=False)
    return record.model_copy(update={"keys": record.keys | {"train": record.keys.get("train", "") + "".join(further)}})


def _respelled_groups(record: SplitRecord, labelled: Labelled) -> set[str]:
    """The keys of the groups that the run has learned by another name. `columns` calls `P07` p07, and `roles` p 7."""
    images, recipe = labelled.images, labelled.recipe
    learned = key_set("".join(keys for use, keys in record.keys.items() if use in LEARNED_FROM))
    names = {(group, id_key(group)) for group in images.groups} if recipe.old and recipe.old.group else set()
    for column in (own for own in columns_in(*recipe.roles.get("group", ())) if own.table == MAIN):
        _, cells = column_cells(plain(column.title), recipe)
        for path, group in zip(images.paths, images.groups, strict=False):
            cell = reading(cells.get(path, ""))
            names |= {(group, cell), (group, cell.removesuffix(".0"))}
    return {group_key(group) for group, name in names if group and group_key(name) in learned}


def _of_run(opened: Opened, labelled: Labelled, site_file: Path | None) -> SplitRecord | None:
    """The record in the folder of the model's run, or else that of the site here."""
    if record := split_of(opened.adapter, opened.file):
        return record
    site = labelled.site or site_here(site_file)
    return SiteRecords(site.private).read(opened.adapter.facts.run) if site else None
