"""`quorate evaluate --at SITE`: starts the run that asks the sites, follows it, and prints its scores."""

import sys
from collections.abc import Sequence
from pathlib import Path

import click

from quorate.api.result import Result
from quorate.api.site_checks import checked_sites
from quorate.cli.watch import _follow
from quorate.infra.terminal import formatting
from quorate.learning.inference.adapter_file import by_group, of_group
from quorate.orchestrator.experiment import starting_model
from quorate.orchestrator.launching import launcher
from quorate.orchestrator.service import submission
from quorate.orchestrator.service.follower import Follower
from quorate.orchestrator.service.spool import Spool
from quorate.orchestrator.storage import run_folder
from quorate.orchestrator.storage.journal import read_journal
from quorate.orchestrator.storage.model_lookup import Wanted
from quorate.reports import as_text, evaluation_document
from quorate.schemas.advice import Command, Flag
from quorate.schemas.errors import ConfigError, ModelNotChosen, RunFailed
from quorate.schemas.experiment import Experiment
from quorate.schemas.messages import ALL, VISITORS
from quorate.use.description import Source, describe, missing_choice
from quorate.use.scoring.at_sites import experiment_for, scores_of


def ask_sites(
    wanted: Wanted, sites: Sequence[str], overrides: Sequence[str], page: Path | None, *, as_json: bool
) -> bool:
    """Whether all sites have sent scores. Raises ConfigError, RunFailed."""
    if wanted.group not in (None, ALL, VISITORS):
        raise ConfigError(f"with --at, --variant can only be {ALL} or {VISITORS}")
    experiment = experiment_for(wanted, sites, overrides)
    _announce_model(Path(str(experiment.start_from)), wanted)
    result = Result(_run(experiment, quiet=as_json))
    if result.details.status != "finished":
        raise RunFailed(result.details.reason or f"run {result.name} was {result.details.status}")
    found = scores_of(result.details, read_journal(result.folder))
    if as_json:
        click.echo(found.model_dump_json(indent=2))
    else:
        document = evaluation_document.at_sites(found)
        as_text.print_full(document, formatting.stdout())
        as_text.print_advice(document, formatting.stdout())
    if page:
        click.echo(f"wrote {formatting.path_text(result.report(page))}", err=as_json)
    return not found.without_scores


def _announce_model(file: Path, wanted: Wanted) -> None:
    """Say which model the sites get. Raises ModelNotChosen if its run was scored with others, and it is not named."""
    adapter = starting_model.read(file)
    has_variants = VISITORS in by_group(adapter)
    if has_variants and wanted.group == ALL:
        raise ConfigError("sites can only score this run's model for visitors", hint=f"write --variant {VISITORS}")
    if has_variants or (wanted.group == VISITORS and adapter.facts.has_visitors):
        adapter = of_group(adapter, VISITORS)
    source = Source.of(file, adapter.facts.version, wanted)
    description = describe(adapter, source)
    if error := missing_choice(adapter, source, description):
        hint = (
            f"to score it anyway, add --variant {adapter.facts.group or ALL}; each owner can score its own at its site"
        )
        raise ModelNotChosen(error.message, hint=hint)
    if description:
        formatting.print_note(description)
    if adapter.facts.has_visitors:
        formatting.print_note("this model is for the owners that trained it; for a new owner, add --variant visitors")


def _run(experiment: Experiment, *, quiet: bool) -> Path:
    """The folder of the ended run. The service of this folder runs it if there is one, and else this process."""
    spool = Spool()
    if (service := spool.service()) is None:
        try:
            return launcher.launch(experiment, name=None, quiet=quiet)[1]
        except launcher.Interrupted as e:
            formatting.print_error("interrupted; continue with: " + Command("run", Flag("resume", e.run)))
            sys.exit(130)
    plan = submission.checked(experiment, service)
    checked_sites(experiment)
    job, _ = submission.submit(spool, plan, None)
    _follow(Follower(spool, job, formatting.stderr(quiet=quiet), verbose=False))
    return run_folder.FOLDER / job.name
