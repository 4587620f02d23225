"""`quorate review`: writes a page with the likeliest wrong labels, and a table to correct them in."""

from pathlib import Path
from typing import TYPE_CHECKING, Any

import click
import yaml

from quorate.infra import files, logs, settings
from quorate.orchestrator.api.starting_message import print_starting
from quorate.orchestrator.cli._reading_options import READING, take_choices
from quorate.orchestrator.cli.options import FILE
from quorate.orchestrator.formatting import counted, path_text, plain, print_error
from quorate.schemas.errors import ConfigError

if TYPE_CHECKING:
    from quorate.orchestrator.discovery.labelled import Labelled
    from quorate.schemas._suspect import Suspect


@click.command()
@click.argument("images", type=FILE)
@click.option("--to", type=FILE, metavar="NAME", help="Write NAME.html and NAME.csv, in place of IMAGES-review.")
@click.option("--force", is_flag=True, help="Replace the table if it exists, with any corrections in it.")
@click.option("--pictures", default=96, show_default=True, type=click.IntRange(1, 5000), help="Images on the page.")
@click.option("--backbone", metavar="NAME", help="In place of that of the experiment, or the one that `init` takes.")
@READING
def review(images: Path, to: Path | None, force: bool, pictures: int, backbone: str | None, **options: Any) -> None:
    """Find the IMAGES whose labels are probably wrong. Nothing leaves this machine.

    IMAGES is a folder or a table that `quorate init` reads, an experiment, or a site.yaml.
    """
    print_starting(None)
    from quorate.orchestrator.discovery.labelled import read_labelled  # noqa: PLC0415
    from quorate.orchestrator.discovery.new_experiment import run_name  # noqa: PLC0415
    from quorate.orchestrator.monitoring._encoding_status import showing_encoding  # noqa: PLC0415
    from quorate.orchestrator.reports.html import _review_page  # noqa: PLC0415
    from quorate.orchestrator.use.review import corrections, suspects  # noqa: PLC0415

    logs.setup("error")
    name, cache = run_name(images), settings.read().cache
    page, table = _targets(to or Path(f"{name}-review"), force=force)
    with showing_encoding():
        labelled = read_labelled(images, take_choices(options), cache)
        suspects.check_enough(labelled)
        labelled, features = suspects.with_features(labelled, suspects.model_for(labelled, backbone), cache)
    notes = [*labelled.notes, *(f"left out: {reason}" for reason in labelled.unreadable), *suspects.warnings(labelled)]
    for note in notes:
        print_error(note)
    found = suspects.suspects(labelled, features)
    _write(page, _review_page.render(name, found, pictures, table.name, notes).encode(errors="replace"))
    _write(table, corrections.table(labelled, found, table.absolute().parent))
    _print(labelled, found, page, table, corrections.data_params(labelled, path_text(table)))


def _targets(name: Path, *, force: bool) -> tuple[Path, Path]:
    """The files of the page and of the table. Raises ConfigError."""
    stem = str(name).removesuffix(".html").removesuffix(".csv")
    page, table = Path(f"{stem}.html"), Path(f"{stem}.csv")
    if table.exists() and not force:
        hint = "name other files with --to, or replace it with --force"
        raise ConfigError(f"{table} exists already, and may hold corrections", hint=hint)
    if not table.absolute().parent.is_dir():
        raise ConfigError(f"there is no folder {table.parent}", hint="create it, or name other files with --to")
    return page, table


def _write(path: Path, data: bytes) -> None:
    with files.os_errors(ConfigError, f"cannot write {path}"):
        files.write_whole(path, data)


def _print(labelled: "Labelled", found: "list[Suspect]", page: Path, table: Path, params: dict[str, object]) -> None:
    doubted = sum(suspect.suspicion > 0 for suspect in found)
    flow = yaml.safe_dump(params, default_flow_style=True, sort_keys=False, allow_unicode=True, width=2**20).strip()
    reader = "site.yaml" if labelled.site else "the experiment"
    lines = [
        f"a model of the other images doubts {doubted:,} of {counted(len(found), 'label')}",
        f"wrote {path_text(page)}: the most suspicious images",
        f"wrote {path_text(table)}: all images, the most suspicious first",
        f"next: correct the labels in that table, and let {reader} read it:",
        "  data:",
        "    name: csv",
        f"    params: {flow}",
    ]
    click.echo("\n".join(map(plain, lines)))
