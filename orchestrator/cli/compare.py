"""`quorate compare`: runs side by side in 80 columns. Never imports torch."""

from collections.abc import Sequence
from pathlib import Path

import click

from quorate.infra import settings
from quorate.infra.settings import require_extra
from quorate.orchestrator import formatting
from quorate.orchestrator.cli.options import JSON
from quorate.orchestrator.reports import comparison
from quorate.orchestrator.reports.comparison_text import print_comparison
from quorate.orchestrator.reports.html.file import write_comparison
from quorate.orchestrator.reports.run_catalog import RunCatalog
from quorate.orchestrator.storage.keys import valid_run_name

PAGE = "comparison.html"


@click.command()
@click.argument("names", metavar="RUN...", nargs=-1, required=True)
@JSON
@click.option("--html", metavar="[FILE]", is_flag=False, flag_value=PAGE, help=f"Also write a page of plots ({PAGE}).")
def compare(names: tuple[str, ...], as_json: bool, html: str | None) -> None:
    """Compare RUNs. Those that differ only in their seed form a group, with 95 % intervals."""
    compare_runs(names, as_json=as_json, page=Path(html) if html else None)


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
