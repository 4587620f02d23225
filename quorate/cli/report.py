"""`quorate report`: a run as text, JSON, an HTML page or scalars. Imports torch only to classify pictures."""

from contextlib import suppress
from pathlib import Path
from typing import Any

import click

from quorate.cli.options import FILE, VERBOSE, promise
from quorate.cli.runs import warn_if_incomplete
from quorate.infra import settings
from quorate.infra.terminal import formatting
from quorate.orchestrator.outcome import summary
from quorate.orchestrator.service.spool import Spool
from quorate.orchestrator.storage.keys import valid_run_name
from quorate.orchestrator.storage.run_folder import FOLDER
from quorate.orchestrator.storage.snapshots import split_version
from quorate.reports import next_steps, run_screen, site_results, timeline_text
from quorate.reports.run_catalog import RunCatalog
from quorate.schemas.errors import ConfigError, RunFailed, SettingsError
from quorate.schemas.events import StartedEvent, first
from quorate.schemas.from_events.short_names import shortened
from quorate.schemas.from_events.timeline import RunTimeline, TimelineRound


@click.command()
@click.argument("name")
@click.option("--version", type=click.IntRange(1), help="Everything about one version.")
@click.option("--json", "as_json", is_flag=True, help="Print JSON, with the report of a run that has ended.")
@click.option("--html", metavar="[FILE]", is_flag=False, flag_value="", help="Write a page of plots (NAME.html).")
@click.option(
    "--pictures", metavar="[FOLDER]", is_flag=False, flag_value="",
    help="With --html: show some test images, or images of this folder, with their predictions.",
)  # fmt: skip
@click.option("--tensorboard", type=FILE, metavar="DIR", help="Write scalars for TensorBoard into a new folder.")
@click.option("--mlflow", metavar="URI", help="Log parameters and scalars to this MLflow.")
@VERBOSE
def report(
    name: str,
    *,
    version: int | None,
    as_json: bool,
    html: str | None,
    pictures: str | None,
    tensorboard: Path | None,
    mlflow: str | None,
    verbose: bool = False,
) -> None:
    """Report on the run NAME, whether it has finished, goes on or was interrupted.

    NAME@VERSION is the same as NAME for the last version, and else the same as --version.

    The HTML page is a single file that works offline. --pictures adds 16 thumbnails without file names or metadata.
    Up to half of them are the most confident mistakes, so they are not a fair sample.

    MLflow reads its credentials from its own variables, such as MLFLOW_TRACKING_TOKEN.
    """
    if pictures is not None and html is None:
        raise ConfigError("--pictures needs --html")
    catalog = RunCatalog(settings.read())
    name, named = split_version(name)
    valid_run_name(name)
    if version is None and named is not None and not _is_last(catalog, name, named):
        version = named
    if sum((html is not None, tensorboard is not None, mlflow is not None, as_json or version is not None)) > 1:
        raise ConfigError("--mlflow, --html and --tensorboard cannot be combined with a version or other options")
    is_plain = not as_json and all(option is None for option in (version, html, tensorboard, mlflow))
    if is_plain and (own := _only_at_site(catalog, name)):
        site_results.print_scores(own, formatting.stdout())
    elif tensorboard is not None:
        _to_tensorboard(catalog, name, tensorboard)
    elif mlflow is not None:
        _to_mlflow(catalog, name, mlflow)
        click.echo(f"logged {name} to MLflow", err=True)
    elif html is not None:
        _write_page(catalog, name, Path(html or f"{name}.html"), pictures)
    elif is_plain:
        _print_run(catalog, catalog.timeline(name), verbose=verbose)
    else:
        _print(shortened(catalog.timeline(name), {} if as_json else catalog.short_names(name)), version, as_json)
    warn_if_incomplete(catalog)


def _is_last(catalog: RunCatalog, name: str, version: int) -> bool:
    """Whether the report on the whole run is about this version. A site has only that report."""
    own = _only_at_site(catalog, name)
    if own and own[0]["version"] != version:
        raise ConfigError(
            f"this site reports only on version {own[0]['version']} of {name}", hint="leave out the version"
        )
    return bool(own) or catalog.summary(name).version == version


def _to_tensorboard(catalog: RunCatalog, name: str, folder: Path) -> None:
    from quorate.orchestrator.monitoring import tensorboard  # noqa: PLC0415

    tensorboard.write(catalog.events(name), folder)
    click.echo(f"wrote {folder}/; tensorboard --logdir {folder}", err=True)


def _to_mlflow(catalog: RunCatalog, name: str, uri: str) -> None:
    from quorate.orchestrator.monitoring import mlflow  # noqa: PLC0415

    mlflow.write(catalog.events(name), uri, name)


def _only_at_site(catalog: RunCatalog, name: str) -> list[dict[str, Any]]:
    """The own scores of the site in this folder, unless the coordinator's record of the run is here too."""
    own = [row for row in site_results.scores_here() if row["run"] == name]
    with suppress(SettingsError):  # a site has no storage credentials
        return [] if own and name in catalog.names() else own
    return own


def _print_run(catalog: RunCatalog, run: RunTimeline, *, verbose: bool) -> None:
    """Print the answer, and with verbose each version and all figures."""
    console = formatting.stdout()
    events = catalog.events(run.run)
    if run.report is None and run.has_ended:  # it has ended, but only the store has it
        with suppress(RunFailed):  # it was cancelled while no loop was there to record that
            run = run.model_copy(update={"report": summary.build_report(run.run, events, None)})
    run = shortened(run, catalog.short_names(run.run))
    if run.report:
        show = run_screen.print_report if verbose else run_screen.print_summary
        show(run.report, FOLDER / run.run, console, events=events)
    else:
        said = timeline_text.so_far(run, is_ready=catalog.is_delivered(run), events=events)
        formatting.print_lines(console, "\n".join(said), wrap=True)
    if verbose:
        console.print()
        timeline_text.print_timeline(run, console)
    if verbose and run.report:
        experiment = first(events, StartedEvent).experiment
        run_screen.print_steps(list(next_steps.after_run(run.report, FOLDER / run.run, experiment)), console)
    elif not (verbose or run.report):
        steps = next_steps.while_running(run, is_submitted=Spool().job(run.run).is_open())
        run_screen.print_steps(list(steps), console)


def _print(timeline: RunTimeline, version: int | None, as_json: bool) -> None:
    shown = timeline if version is None else _round(timeline, version)
    if as_json:
        click.echo(shown.model_dump_json(indent=2))
    elif isinstance(shown, TimelineRound):
        status = timeline_text.open_round_status(timeline) if shown == timeline.open else ""
        timeline_text.print_round(shown, formatting.stdout(), status=status)


def _round(timeline: RunTimeline, version: int) -> TimelineRound:
    """The round of one version. Raises ConfigError if there is none."""
    rounds = {r.version: r for r in (*timeline.shown_rounds, timeline.open) if r is not None}
    if version not in rounds:
        hint = f"it has versions 1 to {max(rounds)}" if rounds else "it has no version yet"
        raise ConfigError(f"run {timeline.run} has no version {version}", hint=hint)
    return rounds[version]


def _write_page(catalog: RunCatalog, name: str, path: Path, pictures: str | None) -> None:
    from quorate.reports.html.file import write_page  # noqa: PLC0415

    promise(path)
    events = catalog.events(name)
    if pictures is None:
        write_page(catalog.timeline(name), events, path)
    else:
        from quorate.api.functions import load  # noqa: PLC0415

        load(FOLDER / name).report(path, pictures=pictures or True)
    click.echo(f"wrote {path} ({formatting.size(path.stat().st_size)})", err=True)
