"""`quorate compare`: runs side by side in 80 columns. Never imports torch."""

import json
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any

import click

from quorate.cli.options import JSON, promise
from quorate.infra import settings
from quorate.infra.settings import require_extra
from quorate.infra.terminal import formatting
from quorate.orchestrator.storage.keys import valid_run_name
from quorate.reports import comparison, site_results
from quorate.reports.comparison_text import print_comparison
from quorate.reports.html.file import write_comparison
from quorate.reports.run_catalog import RunCatalog
from quorate.schemas.errors import ConfigError, SettingsError
from quorate.schemas.validation_errors import suggestion

PAGE = "comparison.html"
_OWN_TESTS = "Each run is scored on its own test images. They differ if the site's images or the seed have changed."


@click.command()
@click.argument("names", metavar="RUN...", nargs=-1, required=True)
@JSON
@click.option("--html", metavar="[FILE]", is_flag=False, flag_value=PAGE, help=f"Also write a page of plots ({PAGE}).")
def compare(names: tuple[str, ...], as_json: bool, html: str | None) -> None:
    """Compare RUNs. Those that differ only in their seed share a setting, which gets 95 % intervals.

    Runs on different images, or from different versions of Quorate, are never averaged.

    At a site, show the site's own scores in these runs.
    """
    promise(page := Path(html) if html else None)
    if not (own := _only_at_site(names)):
        compare_runs(names, as_json=as_json, page=page)
    elif html:
        raise ConfigError("a site keeps too little of a run for a page of plots", hint="leave out --html")
    elif as_json:
        click.echo(json.dumps(own, indent=2))
    else:
        site_results.print_scores(own, formatting.stdout())
        formatting.print_lines(formatting.stdout(), _OWN_TESTS, wrap=True)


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


def compare_runs(names: Sequence[str], *, as_json: bool, page: Path | None = None) -> None:
    """Print a comparison. Raises ConfigError for a run that does not exist or cannot be compared."""
    require_extra("a comparison", "scipy")
    catalog = RunCatalog(settings.read())
    journals = {valid_run_name(name): catalog.events(name) for name in names}
    result = comparison.compare(journals)
    if page:
        write_comparison(result, journals, page)
        click.echo(f"wrote {page}", err=True)
    if as_json:
        click.echo(result.model_dump_json(indent=2))
    else:
        print_comparison(result, formatting.stdout())
