"""`quorate ledger`: what has left this site. Never imports torch."""

import json
import sys
import textwrap
from collections.abc import Iterator
from pathlib import Path

import click
from pydantic_core import to_jsonable_python

from quorate.cli.options import JSON, SITE
from quorate.infra.terminal import formatting
from quorate.infra.terminal.formatting import counted, echo, one_line, print_error, print_lines, print_warning
from quorate.reports import ledger_text
from quorate.schemas.advice import Command, joined
from quorate.schemas.errors import ConfigError
from quorate.schemas.experiment import SiteData
from quorate.schemas.policy import Policy
from quorate.schemas.site_records import SentRecord
from quorate.schemas.site_terms import rounded_down
from quorate.workers.governance.ledger import Ledger
from quorate.workers.governance.site_file import read_site_file
from quorate.workers.governance.spending import Spending
from quorate.workers.governance.tally import Shortfall
from quorate.workers.governance.unit_record import recorded_unit

INDENT = "    "


@click.command()
@click.argument("run", required=False)
@SITE
@JSON
def ledger(run: str | None, site: Path | None, as_json: bool) -> None:
    """Show the updates and answers that have left this site: a summary of each run, or each one for RUN.

    With RUN, --json has the exact content of every answer. Heartbeats and monitoring events are not recorded. The exit
    code is 1 if the ledger is damaged.
    """
    here, damaged = read_site_file(site), list[int]()
    book = Ledger(here.private)
    records = book.records(on_damage=damaged.append)
    if run is None:
        _print_summary(records, here, as_json)
    else:
        _print_run(records, run, as_json)
    if damaged:
        print_error(f"{book.path} is damaged: {counted(len(damaged), 'line')} cannot be read, first line {damaged[0]}")
        sys.exit(1)


def _print_summary(records: Iterator[SentRecord], site: SiteData, as_json: bool) -> None:
    policy = site.policy
    spending, console = Spending(), formatting.stdout()
    summaries = ledger_text.summarise(_counted_in(spending, records))
    for summary in summaries:
        summary.charged = spending.only([(summary.run, summary.experiment)]).charged(policy)
    if as_json:
        click.echo(json.dumps(to_jsonable_python([vars(summary) for summary in summaries]), indent=2))
        return
    lost = Shortfall(site).in_words()
    for line in lost:
        print_warning(line)
    if not summaries:
        click.echo("this ledger is empty" if lost else "nothing has left this site yet")
        return
    console.print(ledger_text.summary_table(summaries))
    lines = [remark for summary in summaries for remark in ledger_text.remarks(summary)]
    lines += _budget(spending, policy) if (spending.runs or policy.epsilon) and not lost else ()
    lines += [f"the budget holds per {recorded_unit(site)}"] if policy.epsilon else ()
    lines.append(Command("ledger", "RUN").quoted + " lists each update and answer of a run")
    print_lines(console, joined("\n", lines), wrap=True)


def _counted_in(spending: Spending, records: Iterator[SentRecord]) -> Iterator[SentRecord]:
    for record in records:
        spending.add(record)
        yield record


def _budget(spending: Spending, policy: Policy) -> Iterator[str]:
    charged, exact = map(ledger_text.epsilon_text, (spending.charged(policy), spending.exact(policy.delta)))
    yield f"epsilon of all runs with privacy: {charged}" + (f" of {policy.epsilon:g}" if policy.epsilon else "")
    if not policy.epsilon:
        return
    if policy.accounting == "exact":
        left = rounded_down(spending.left(policy, policy.delta))
        unasked = min(left, policy.run_epsilon)
        yield f"a new run may have epsilon {left:g}; if it needs more than {unasked:g}, you are asked"
        if any(run.is_charged_whole for run in spending.runs.values()):
            yield "runs with privacy per owner, or without recorded noise, add their whole epsilon and their delta"
    elif exact != charged:
        yield f"with `accounting: exact` in the policy, they would cost {exact}"


def _print_run(records: Iterator[SentRecord], run: str, as_json: bool) -> None:
    own, width = [record for record in records if record.run == run], formatting.stdout().width
    if not own:
        raise ConfigError(f"nothing has left this site for a run {run!r}", hint=Command("ledger") + " lists the runs")
    if as_json:
        click.echo(json.dumps([record.model_dump(mode="json") for record in own], indent=2))
        return
    for record in own:
        click.echo(formatting.plain(ledger_text.heading(record)))
        for line in ledger_text.details(record):
            echo(textwrap.fill(one_line(line, 10**6), width, initial_indent=INDENT, subsequent_indent=2 * INDENT))
