"""`quorate compare`: runs or methods side by side in 80 columns. Imports torch only to run methods."""

import json
import os
import sys
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any

import click

from quorate.api.starting_message import starting
from quorate.cli.options import FILE, JSON, SET, promise
from quorate.infra import logs, settings
from quorate.infra.formats.yaml_files import parse
from quorate.infra.libraries import loading_torch
from quorate.infra.settings import require_extra
from quorate.infra.terminal import formatting
from quorate.orchestrator.experiment.shipped import shipped
from quorate.orchestrator.storage.keys import valid_run_name
from quorate.reports import comparison, comparison_files, site_results
from quorate.reports.comparison_text import print_comparison
from quorate.reports.html.file import write_comparison
from quorate.reports.run_catalog import RunCatalog
from quorate.schemas.errors import ConfigError, SettingsError
from quorate.schemas.from_events.comparison import Comparison
from quorate.schemas.validation_errors import suggestion

PAGE = "comparison.html"
_OWN_TESTS = "Each run is scored on its own test images. They differ if the site's images or the seed have changed."


@click.command()
@click.argument("names", metavar="RUN... | EXPERIMENT", nargs=-1, required=True)
@click.option(
    "--method",
    "methods",
    multiple=True,
    metavar="METHOD",
    help="Run the EXPERIMENT with this method: a name, or '{name: fedprox, params: {mu: 0.1}}'. Repeat it for each.",
)
@click.option("--seeds", metavar="SEEDS", help="With --method: which seeds, as in 0..4, or 0,3,7.  [default: 0..2]")
@SET
@click.option(
    "--to", type=FILE, metavar="FOLDER", help="Write the table as CSV and LaTeX, and the curves as PNG and PDF."
)
@JSON
@click.option("--html", metavar="[FILE]", is_flag=False, flag_value=PAGE, help=f"Also write a page of plots ({PAGE}).")
def compare(  # noqa: PLR0917 (click names each)
    names: tuple[str, ...],
    methods: tuple[str, ...],
    seeds: str | None,
    overrides: tuple[str, ...],
    to: Path | None,
    as_json: bool,
    html: str | None,
) -> None:
    """Compare RUNs, or run an EXPERIMENT with several methods and compare those.

    The methods get the same owners, test images and round rule. The same command continues after an interruption.

    Runs that differ only in their seed are averaged, but never those with other images, another version of Quorate,
    or other code in a plugin. The differences are those from the first method or run.

    At a site, show the site's own scores in these runs.
    """
    page = Path(html) if html else None
    promise(page, *(to / name for name in comparison_files.FILES if to))
    if methods:
        runs = _run_methods(names, methods, seeds, overrides, to, quiet=as_json)
        _finish(compare_runs(runs, as_json=as_json, page=page, to=to), quiet=as_json)
    elif seeds or overrides or (names[0].endswith((".yaml", ".yml")) and os.path.isfile(names[0])):
        raise ConfigError("name the methods to run on the experiment", hint="add --method for each")
    elif not (own := _only_at_site(names)):
        compare_runs(names, as_json=as_json, page=page, to=to)
    elif html or to:
        hint = f"leave out {'--html' if html else '--to'}"
        raise ConfigError("a site keeps too little of a run for a page of plots", hint=hint)
    elif as_json:
        click.echo(json.dumps(own, indent=2))
    else:
        site_results.print_scores(own, formatting.stdout())
        formatting.print_lines(formatting.stdout(), _OWN_TESTS, wrap=True)


def _run_methods(
    names: Sequence[str],
    methods: Sequence[str],
    seeds: str | None,
    overrides: Sequence[str],
    to: Path | None,
    *,
    quiet: bool,
) -> list[str]:
    """Make the runs that are missing, and return the names of all."""
    if len(names) > 1:
        raise ConfigError("--method takes one experiment file", hint="repeat --method for each method")
    require_extra("a comparison", "scipy")
    path = shipped(names[0]) or Path(names[0])
    with starting(path, ["method"], quiet=quiet), loading_torch():
        from quorate.cli.multi_seed import parse_seeds  # noqa: PLC0415
        from quorate.orchestrator.experiment.loader import read_document  # noqa: PLC0415
        from quorate.orchestrator.launching import trials  # noqa: PLC0415

    logs.setup("error")  # the journal has the warnings of a worker in this process
    chosen = range(trials.SEEDS) if seeds is None else parse_seeds(seeds)
    if seeds and seeds.strip().isdecimal() and (number := chosen[0]):
        hint = f"write 0..{number - 1} for so many seeds, or {number}..{number} for that seed"
        raise ConfigError(f"--seeds {number} could be a count or a seed", hint=hint)
    choices = [parse(text, f"--method {text[:80]!r}")[0] if text.startswith("{") else text for text in methods]
    planned = trials.plan_trials(read_document(path, overrides), path.absolute().parent, choices, chosen)
    if to:
        comparison_files.prepare(to)
    try:
        return [folder.name for folder in trials.run_trials(planned, quiet=quiet)]
    except KeyboardInterrupt:
        formatting.print_error("interrupted; the same command continues")
        sys.exit(130)


def _finish(result: Comparison, *, quiet: bool) -> None:
    """Print what to watch out for in the runs, and exit with 1 if one has not finished."""
    from quorate.cli.multi_seed import print_worries  # noqa: PLC0415

    if not quiet:
        print_worries([line.run for line in result.runs])
    if any(line.status != "finished" for line in result.runs):
        sys.exit(1)


def _only_at_site(names: Sequence[str]) -> list[dict[str, Any]]:
    """The site's own scores in these runs, unless the coordinator's records of them are here too."""
    rows = site_results.scores_here()
    kept = sorted({row["run"] for row in rows})
    recorded: list[str] = []
    with suppress(SettingsError):  # a site has no storage credentials
        recorded = RunCatalog(settings.read()).names() if kept else []
    if not kept or set(names) <= set(recorded) or (recorded and set(names).isdisjoint(kept)):
        return []
    if unknown := [name for name in names if name not in kept]:
        raise ConfigError(f"this site has no result of run {unknown[0]!r}", hint=suggestion(unknown[0], kept))
    return [row for name in dict.fromkeys(names) for row in rows if row["run"] == name]


def compare_runs(
    names: Sequence[str], *, as_json: bool, page: Path | None = None, to: Path | None = None
) -> Comparison:
    """Print a comparison, and return it. Raises ConfigError for a run that does not exist or cannot be compared."""
    require_extra("a comparison", "scipy")
    catalog = RunCatalog(settings.read())
    journals = {valid_run_name(name): catalog.events(name) for name in names}
    result = comparison.compare(journals)
    if page:
        write_comparison(result, journals, page)
        click.echo(f"wrote {page}", err=True)
    if to:
        comparison_files.write_files(result, journals, to)
        click.echo(f"wrote {', '.join(comparison_files.FILES)} to {formatting.path_text(to)}", err=True)
    if as_json:
        click.echo(result.model_dump_json(indent=2))
    else:
        print_comparison(result, formatting.stdout())
    return result
