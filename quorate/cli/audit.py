"""`quorate audit`: checks the commits, the journal, the blobs and the report of a run against one another.

Only reads, so the run may still be going on.
"""

import sys

import click

from quorate.api.starting_message import print_starting
from quorate.cli.options import JSON
from quorate.infra import settings
from quorate.infra.disk.file_status import exists
from quorate.infra.libraries import loading_torch
from quorate.infra.runtime import connect_blobs
from quorate.infra.terminal.formatting import echo
from quorate.orchestrator.storage import keys
from quorate.orchestrator.storage.commits import Commits
from quorate.orchestrator.storage.outages import warn_once
from quorate.orchestrator.storage.run_folder import FOLDER
from quorate.schemas.advice import Command
from quorate.schemas.errors import ConfigError


@click.command()
@click.argument("name")
@JSON
def audit(name: str, as_json: bool) -> None:
    """Check the whole history of the run NAME: every update counted once, none missing.

    The exit code is 1 if a rule is broken.
    """
    commits = Commits(keys.valid_run_name(name), connect_blobs(settings.read(), warn_once))
    stored = next(iter(commits.blobs.keys(keys.root(name))), None) is not None
    saved = exists(FOLDER / name / "journal.jsonl")
    if not (stored or saved):
        raise ConfigError(f"there is no run {name!r}", hint=Command("runs") + " lists them")
    print_starting(None, quiet=as_json)
    with loading_torch():
        from quorate.orchestrator.audit import auditor  # noqa: PLC0415

    results = [auditor.audit(commits)] if stored else []
    if saved:
        results.append(auditor.audit_folder(FOLDER / name))
    violations = tuple(dict.fromkeys(v for result in results for v in result.violations))
    if as_json:
        click.echo(results[0].model_copy(update={"violations": violations}).model_dump_json(indent=2))
    else:
        echo("\n".join(violations) or results[0].line)
    if violations:
        sys.exit(1)
