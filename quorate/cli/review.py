"""`quorate review`: writes a page on which the likeliest wrong labels are corrected, and trains with the result."""

import json
import os
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING, Any

import click

from quorate.api.starting_message import print_starting
from quorate.cli._reading_options import READING, take_choices
from quorate.cli.options import FILE, SET, as_typed, promise
from quorate.cli.run import run
from quorate.infra import logs, settings
from quorate.infra.disk import files
from quorate.infra.disk.file_status import exists, is_dir, is_file
from quorate.infra.disk.user_files import keep_copy
from quorate.infra.terminal.formatting import counted, echo, path_text, plain, print_note
from quorate.schemas.advice import Command, Flag
from quorate.schemas.errors import ConfigError

if TYPE_CHECKING:
    import torch

    from quorate.discovery.reading import Choices
    from quorate.schemas._suspect import Suspect
    from quorate.use.labelled.source import Labelled
    from quorate.use.review.checked import Progress

_NOT_REPEATED = ("images", "to", "force", "pictures")
"""Parameters that the command for the corrections does not take over as they are."""


@click.command()
@click.argument("images", type=FILE)
@click.option("--to", type=FILE, metavar="NAME", help="Write NAME.html and NAME.csv, in place of IMAGES-review.")
@click.option("--force", is_flag=True, help="Replace the table with any corrections in it, and keep a copy.")
@click.option("--pictures", default=96, show_default=True, type=click.IntRange(1, 5000), help="Images on the page.")
@click.option("--backbone", metavar="NAME", help="In place of that of the experiment, or the one that `init` takes.")
@click.option("--apply", is_flag=True, help="Take the corrections that the page has saved, and train with them.")
@click.option("--saved", type=FILE, metavar="FILE", help="With --apply: the saved file, if it is not in Downloads.")
@SET
@READING
def review(images: Path, to: Path | None, force: bool, pictures: int, backbone: str | None, **options: Any) -> None:
    """Find the IMAGES whose labels are probably wrong, and correct them on a page. Nothing leaves this machine.

    IMAGES is a folder or a table that `quorate init` reads, an experiment, or a site.yaml. With --apply, that
    experiment or site.yaml gets the table as data.corrections; --set then applies to the training.

    For a folder or a table, --apply first writes an experiment. Answers from the page replace your edits of the same
    rows in a spreadsheet, but only --saved can change a row that is checked already. The browser keeps unsaved answers,
    without file names, unless its window is private. --force discards the unsaved answers.

    The first review may download the backbone.
    """
    if not options["apply"] and (options["saved"] or options["overrides"]):
        raise ConfigError("--saved and --set work only with --apply", hint="add it, or leave them out")
    if options["apply"] and force:
        raise ConfigError("--force would discard the corrections that --apply takes", hint="leave one of them out")
    print_starting(None)
    from quorate.discovery.show.new_experiment import run_name  # noqa: PLC0415
    from quorate.orchestrator.monitoring._encoding_status import showing_encoding  # noqa: PLC0415
    from quorate.use.labelled.source import read_labelled  # noqa: PLC0415
    from quorate.use.review import checked  # noqa: PLC0415

    logs.setup("error")
    name, choices = run_name(images), take_choices(options)
    table = _table(to or Path(f"{name}-review"))
    if not options["apply"]:
        _promise_review(table, force=force)
    with showing_encoding():
        labelled = read_labelled(images, choices, settings.read().cache)
        progress = checked.progress_of(labelled, None if force else table, settings.read().cache)
    if options["apply"]:
        saved = _saved_file(table, options["saved"])
        file = _apply(progress, images, table, saved, choices=choices, backbone=backbone)
        _train(labelled, file, backbone, options["overrides"])
    else:
        for warning in checked.unused_corrections(progress.labelled, images, table):
            print_note(warning)
        doubted = _write_review(name, progress, table=table, pictures=pictures, backbone=backbone, force=force)
        _print_next(progress.labelled, images, table, doubted)


def _table(name: Path) -> Path:
    """The file of the table. Raises ConfigError."""
    table = Path(str(name).removesuffix(".html").removesuffix(".csv") + ".csv")
    if not is_dir(table.absolute().parent):
        raise ConfigError(f"there is no folder {table.parent}", hint="create it, or name other files with --to")
    return table


def _promise_review(table: Path, *, force: bool) -> None:
    """Raises ConfigError if the table may not be replaced."""
    from quorate.use.review import guards  # noqa: PLC0415

    if not force:
        guards.check_replaceable(table)
    promise(table.with_suffix(".html"), table)


def _with_features(
    labelled: "Labelled", backbone: str | None, replaced: Path | None
) -> tuple["Labelled", "torch.Tensor"]:
    """The readable images and their features. replaced: the table whose rows they must include."""
    from quorate.orchestrator.monitoring._encoding_status import showing_encoding  # noqa: PLC0415
    from quorate.use.review import guards, suspects  # noqa: PLC0415

    suspects.check_enough(labelled)
    if replaced:  # before the encoding, which may take long
        guards.check_nothing_lost(labelled, replaced)
    with showing_encoding():
        found = suspects.with_features(labelled, suspects.model_for(labelled, backbone), settings.read().cache)
    if replaced:
        guards.check_nothing_lost(found[0], replaced)
    return found


def _without_own(notes: tuple[str, ...], table: Path) -> Iterator[str]:
    """The notes, in which the review's table does not count as unused."""
    for note in notes:
        start, _, names = note.partition(": ")
        if start != "tables that were not used":
            yield note
        elif others := [name for name in names.split(", ") if os.path.abspath(name) != os.path.abspath(table)]:
            yield f"{start}: {', '.join(others)}"


def _write_review(
    name: str, progress: "Progress", *, table: Path, pictures: int, backbone: str | None, force: bool
) -> int:
    """Write the page and the table. Returns the number of doubted labels."""
    from quorate.reports.html import _review_page  # noqa: PLC0415
    from quorate.use.review import guards, saved_file, suspects  # noqa: PLC0415
    from quorate.use.review.corrections import path_cell  # noqa: PLC0415

    labelled, features = _with_features(progress.labelled, backbone, None if force else table)
    unreadable = (f"left out: {reason}" for reason in labelled.unreadable)
    notes = [*_without_own(labelled.notes, table), *unreadable, *suspects.warnings(labelled)]
    for note in notes:
        print_note(note)
    found, folder, page = suspects.suspects(labelled, features), table.absolute().parent, table.with_suffix(".html")
    done = progress.checked.intersection(labelled.images.paths)
    asked = [suspect for suspect in found if suspect.path not in done]
    form = _review_page.Form(
        classes=labelled.images.classes,
        has_several_labels=labelled.images.objective == "multi_label",
        path_cell=lambda path: path_cell(path, folder),
        file=f"{saved_file.stem_for(table)}.csv",
        command=_apply_command(table, is_absolute=True),
        is_site=labelled.site is not None,
        token=guards.token_for(table, is_fresh=force),
    )
    _write(page, _review_page.render(name, asked, pictures, form, notes).encode(errors="replace"))
    if force and is_file(table):
        with files.os_errors(ConfigError, f"cannot keep a copy of {table}"):
            _say(f"the old table, with any corrections, is now {path_text(keep_copy(table))}")
    _write_table(replace(progress, labelled=labelled), found, table)
    doubted = sum(suspect.suspicion > 0 for suspect in asked)
    before = f", besides {len(done):,} that you have checked" if done else ""
    _say(f"a model of the other images doubts {doubted:,} of {counted(len(asked), 'label')}{before}")
    _say(f"wrote {path_text(page)}: the most suspicious images")
    _say(f"wrote {path_text(table)}: all images, the most suspicious first")
    return doubted


def _write_table(progress: "Progress", found: list["Suspect"], table: Path) -> None:
    from quorate.data.reading.review_tables import listing_of, record_file  # noqa: PLC0415
    from quorate.use.review import checked, corrections  # noqa: PLC0415

    _write(table, corrections.table(progress, found, table))
    if not checked.is_same_file(table, listing_of(progress.labelled.data)):  # else the source was not read
        _write(record_file(table), corrections.record(progress, table))


def _apply_command(table: Path, *, is_absolute: bool) -> str:
    """The running command with --apply. is_absolute: for any current folder."""
    given, show = click.get_current_context().params, _absolute if is_absolute else str
    to = ["--to", show(table)] if is_absolute or given["to"] else []
    others = as_typed(given.keys() - _NOT_REPEATED, show)
    return Command("review", show(given["images"]), *to, *others, Flag("apply"))


def _absolute(value: object) -> str:
    return os.path.abspath(value.expanduser()) if isinstance(value, Path) else str(value)


def _print_next(labelled: "Labelled", source: Path, table: Path, doubted: int) -> None:
    from quorate.use.review import data_section  # noqa: PLC0415

    if doubted:
        _say("next: open the page, keep or change the labels, and save; then run")
    else:
        _say("no label needs a change. If you correct any on the page anyway, save and run")
    _say(f"  {_apply_command(table, is_absolute=False)}")
    reader = source.expanduser() if labelled.site or labelled.experiment else None
    if reader and data_section.table_key(reader, table):
        _say(f"or correct the table in a spreadsheet; {path_text(reader)} reads it")
        return
    _say(f"or correct the table in a spreadsheet, and add it to {'site.yaml' if labelled.site else 'the experiment'}:")
    _say("  data:")
    _say(f"    {data_section.line(_path_in(reader, table))}")


def _path_in(reader: Path | None, table: Path) -> str:
    """Return the table's path in an experiment or a site's file, whose paths start at its own folder."""
    from quorate.use.review import corrections  # noqa: PLC0415

    return corrections.path_cell(table.absolute(), reader.absolute().parent if reader else Path.cwd())


def _saved_file(table: Path, named: Path | None) -> Path:
    """The file with the answers. Raises ConfigError."""
    from quorate.use.review import saved_file  # noqa: PLC0415

    if not is_file(table):
        raise ConfigError(f"there is no {table}", hint="run the command that the page shows, or review without --apply")
    return named.expanduser() if named else saved_file.newest(table)


def _apply(
    progress: "Progress", source: Path, table: Path, saved: Path, *, choices: "Choices", backbone: str | None
) -> Path:
    """Write the saved answers into the table, and return the file that reads it. A folder or a table gets a new one."""
    from quorate.data.reading.corrections import Corrections  # noqa: PLC0415
    from quorate.use.review import data_section, guards, saved_file  # noqa: PLC0415
    from quorate.use.review.experiment_text import experiment_text  # noqa: PLC0415

    labelled = progress.labelled
    before = Corrections(progress.source, labelled.data, table)
    guards.check_applicable(progress, before)
    is_named = bool(click.get_current_context().params["saved"])
    merged = saved_file.merged(before.table, saved, labelled, is_named=is_named)
    is_own = bool(labelled.site or labelled.experiment)
    file = source.expanduser() if is_own else table.with_suffix(".yaml")
    path, is_new = _path_in(file, table), not exists(file)
    if is_new:
        text = experiment_text(labelled, source, file, choices=choices, cache=settings.read().cache, backbone=backbone)
        _write(file, text.encode())
    elif not (is_own or data_section.table_key(file, table)):
        hint = f"rename it, or name it in the place of {source}"
        raise ConfigError(f"{file} exists already, and reads other data than {table}", hint=hint)
    data_section.replaced(file, path)  # refuses before the table changes
    _write(table, merged.table)
    _say(f"took {path_text(saved)}: {merged.kept:,} kept, {merged.changed:,} changed, {merged.left_out:,} left out")
    _say(f"wrote them into {path_text(table)}")
    if data_section.replace_in(file, path):
        _say(f"{'wrote' if is_new else 'changed'} {path_text(file)}: data.corrections names that table")
    elif not is_own:
        _say(f"the run reads the images as {path_text(file)} says; to use other options, delete it and apply again")
    if labelled.site and data_section.table_key(file, table) == "corrections":  # no run follows that would say it
        for finding in Corrections(progress.source, labelled.data, table).findings():
            print_note(finding.line())
    return file


def _train(labelled: "Labelled", file: Path, backbone: str | None, overrides: tuple[str, ...]) -> None:
    """Run the experiment, or tell a site how to go on."""
    if labelled.site:
        _say("next: restart the site's worker; each run that begins afterwards uses the corrections")
        return
    if backbone and not labelled.experiment:  # an earlier round may have written another one
        from quorate.models._image_model_names import image_model_params  # noqa: PLC0415

        params = image_model_params(backbone)
        chosen = "=" + json.dumps({"name": "image_model", "params": params}) if params else f".name={backbone}"
        overrides = (f"model.backbone{chosen}", *overrides)
    click.get_current_context().invoke(run, experiment=file, overrides=overrides)


def _write(path: Path, data: bytes) -> None:
    with files.os_errors(ConfigError, f"cannot write {path}"):
        files.write_whole(path, data)


def _say(line: str) -> None:
    echo(plain(line))
