"""`quorate review`: writes a page on which the likeliest wrong labels are corrected, and trains with the result."""

import os
import shlex
from pathlib import Path
from typing import TYPE_CHECKING, Any

import click

from quorate.infra import files, logs, settings
from quorate.orchestrator.api.starting_message import print_starting
from quorate.orchestrator.cli._reading_options import READING, take_choices
from quorate.orchestrator.cli.init import init
from quorate.orchestrator.cli.options import FILE, SET
from quorate.orchestrator.cli.run import run
from quorate.orchestrator.formatting import counted, path_text, plain, print_error
from quorate.schemas.errors import ConfigError

if TYPE_CHECKING:
    import torch

    from quorate.orchestrator.discovery.labelled import Labelled
    from quorate.orchestrator.use.review.checked import Progress

_NOT_REPEATED = ("images", "to", "force", "pictures")
"""Parameters that the command for the corrections does not take over as they are."""


@click.command()
@click.argument("images", type=FILE)
@click.option("--to", type=FILE, metavar="NAME", help="Write NAME.html and NAME.csv, in place of IMAGES-review.")
@click.option("--force", is_flag=True, help="Replace the table if it exists, with any corrections in it.")
@click.option("--pictures", default=96, show_default=True, type=click.IntRange(1, 5000), help="Images on the page.")
@click.option("--backbone", metavar="NAME", help="In place of that of the experiment, or the one that `init` takes.")
@click.option("--apply", is_flag=True, help="Take the corrections that the page has saved, and train with them.")
@click.option("--saved", type=FILE, metavar="FILE", help="With --apply: the saved file, if it is not in Downloads.")
@SET
@READING
def review(images: Path, to: Path | None, force: bool, pictures: int, backbone: str | None, **options: Any) -> None:
    """Find the IMAGES whose labels are probably wrong, and correct them on a page. Nothing leaves this machine.

    IMAGES is a folder or a table that `quorate init` reads, an experiment, or a site.yaml. With --apply, that
    experiment or site.yaml is changed to read the corrected table; --set then applies to the training.
    """
    if not options["apply"] and (options["saved"] or options["overrides"]):
        raise ConfigError("--saved and --set work only with --apply", hint="add it, or leave them out")
    if options["apply"] and force:
        raise ConfigError("--force would discard the corrections that --apply takes", hint="leave one of them out")
    print_starting(None)
    from quorate.orchestrator.discovery.labelled import read_labelled  # noqa: PLC0415
    from quorate.orchestrator.discovery.new_experiment import run_name  # noqa: PLC0415
    from quorate.orchestrator.monitoring._encoding_status import showing_encoding  # noqa: PLC0415
    from quorate.orchestrator.use.review import checked, suspects  # noqa: PLC0415

    logs.setup("error")
    name, cache = run_name(images), settings.read().cache
    table = _table(to or Path(f"{name}-review"))
    if not (force or options["apply"]):
        checked.check_replaceable(table)
    with showing_encoding():
        labelled = read_labelled(images, take_choices(options), cache)
        progress = checked.progress_of(labelled, None if force else table)
        if not options["apply"]:
            suspects.check_enough(progress.labelled)
            labelled, features = suspects.with_features(
                progress.labelled, suspects.model_for(labelled, backbone), cache
            )
    if options["apply"]:
        _apply(progress.labelled, table, options["saved"])
        _train(progress.labelled, images, table, backbone, options["overrides"])
    else:
        _write_review(name, labelled, features, progress, table=table, pictures=pictures)
        _print_next(labelled, images, table)


def _table(name: Path) -> Path:
    """The file of the table. Raises ConfigError."""
    table = Path(str(name).removesuffix(".html").removesuffix(".csv") + ".csv")
    if not table.absolute().parent.is_dir():
        raise ConfigError(f"there is no folder {table.parent}", hint="create it, or name other files with --to")
    return table


def _write_review(
    name: str, labelled: "Labelled", features: "torch.Tensor", progress: "Progress", *, table: Path, pictures: int
) -> None:
    from quorate.orchestrator.reports.html import _review_page  # noqa: PLC0415
    from quorate.orchestrator.use.review import corrections, saved_file, suspects  # noqa: PLC0415

    notes = [*labelled.notes, *(f"left out: {reason}" for reason in labelled.unreadable), *suspects.warnings(labelled)]
    for note in notes:
        print_error(note)
    found, folder, page = suspects.suspects(labelled, features), table.absolute().parent, table.with_suffix(".html")
    done = progress.places_in(labelled)
    asked = [suspect for suspect in found if suspect.place not in done]
    form = _review_page.Form(
        classes=labelled.images.classes,
        has_several_labels=labelled.images.objective == "multi_label",
        path_cell=lambda path: corrections.path_cell(path, folder),
        file=f"{saved_file.stem_for(table)}.csv",
        command=_apply_command(table, is_absolute=True),
        is_site=labelled.site is not None,
    )
    _write(page, _review_page.render(name, asked, pictures, form, notes).encode(errors="replace"))
    _write(table, corrections.table(labelled, found, folder, done, progress.left_out))
    doubted = sum(suspect.suspicion > 0 for suspect in asked)
    before = f", besides {len(done):,} that you have checked" if done else ""
    _say(f"a model of the other images doubts {doubted:,} of {counted(len(asked), 'label')}{before}")
    _say(f"wrote {path_text(page)}: the most suspicious images")
    _say(f"wrote {path_text(table)}: all images, the most suspicious first")


def _apply_command(table: Path, *, is_absolute: bool) -> str:
    """The running command with --apply. is_absolute: for any current folder."""
    context = click.get_current_context()
    given = context.params

    def word(value: object) -> str:
        if not isinstance(value, Path):
            return str(value)
        return os.path.abspath(value.expanduser()) if is_absolute else str(value)

    words = ["quorate", "review", word(given["images"]), *(["--to", word(table)] if is_absolute or given["to"] else [])]
    for option in context.command.params:
        if option.name and option.name not in _NOT_REPEATED and (values := given[option.name]):
            words += [w for value in (values if option.multiple else [values]) for w in (option.opts[0], word(value))]
    return shlex.join([*words, "--apply"])


def _print_next(labelled: "Labelled", source: Path, table: Path) -> None:
    from quorate.orchestrator.use.review import data_section  # noqa: PLC0415

    _say("next: open the page, keep or change the labels, and save; then run")
    _say(f"  {_apply_command(table, is_absolute=False)}")
    _say(
        f"or correct the table in a spreadsheet, and let {'site.yaml' if labelled.site else 'the experiment'} read it:"
    )
    _say("  data:")
    for line in data_section.lines(_params(labelled, table, source if labelled.site or labelled.experiment else None)):
        _say(f"    {line}")


def _params(labelled: "Labelled", table: Path, reader: Path | None) -> dict[str, object]:
    """The parameters that name the table in an experiment or a site's file, whose paths start at its own folder."""
    from quorate.orchestrator.use.review import corrections  # noqa: PLC0415

    folder = reader.expanduser().absolute().parent if reader else Path.cwd()
    return corrections.data_params(labelled, corrections.path_cell(table.absolute(), folder))


def _apply(labelled: "Labelled", table: Path, saved: Path | None) -> None:
    """Write the answers that the page has saved into the table."""
    from quorate.orchestrator.use.review import saved_file  # noqa: PLC0415

    if not table.is_file():
        raise ConfigError(f"there is no {table}", hint="run the command that the page shows, or review without --apply")
    saved = saved.expanduser() if saved else saved_file.newest(table)
    merged = saved_file.merged(table, saved, labelled)
    _write(table, merged.table)
    _say(f"took {path_text(saved)}: {merged.kept:,} kept, {merged.changed:,} changed, {merged.left_out:,} left out")
    _say(f"wrote them into {path_text(table)}")


def _train(labelled: "Labelled", source: Path, table: Path, backbone: str | None, overrides: tuple[str, ...]) -> None:
    """Let the experiment or the site read the table, and run the experiment. A folder or a table gets a new one."""
    from quorate.orchestrator.use.review import data_section  # noqa: PLC0415

    context, file = click.get_current_context(), source.expanduser()
    if not (labelled.site or labelled.experiment):
        file, overrides = (
            table.with_suffix(".yaml"),
            (*[f"model.backbone.name={backbone}"] * bool(backbone), *overrides),
        )
        if not file.exists():
            context.invoke(init, images=table, to=file, columns=("group=group",) * bool(labelled.images.groups))
        elif not data_section.names_table(file, table):
            hint = f"rename it, or name it in the place of {source}"
            raise ConfigError(f"{file} exists already, and reads other data than {table}", hint=hint)
    if data_section.replace_in(file, _params(labelled, table, file)):
        _say(f"changed {path_text(file)}: it reads that table now, and its earlier data are a comment")
    if labelled.site:
        _say("next: restart the site's worker; each run that begins afterwards uses the corrections")
    else:
        context.invoke(run, experiment=file, overrides=overrides)


def _write(path: Path, data: bytes) -> None:
    with files.os_errors(ConfigError, f"cannot write {path}"):
        files.write_whole(path, data)


def _say(line: str) -> None:
    click.echo(plain(line))
