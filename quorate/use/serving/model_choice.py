"""Makes a site choose which model of a private run it serves. Neither is right for every site."""

from pathlib import Path

from quorate.orchestrator.storage import personal_models
from quorate.orchestrator.storage.journal import read_beginning, read_journal
from quorate.orchestrator.storage.model_lookup import Wanted
from quorate.schemas.adapter import AdapterFacts
from quorate.schemas.advice import Flag, advise
from quorate.schemas.errors import ModelNotChosen
from quorate.schemas.events import StartedEvent, first
from quorate.schemas.messages import ALL
from quorate.workers.governance.kept_results import KeptResults
from quorate.workers.governance.site_file import site_here


def require_choice(wanted: Wanted, facts: AdapterFacts, folder: Path) -> None:
    """Raise ModelNotChosen if the folder is a site's copy of a private run with several models, and none is named."""
    started = first(read_beginning(folder), StartedEvent)
    if wanted.group or wanted.client or not (started.site and started.experiment.get("privacy")):
        return
    if owners := [*personal_models.references(read_journal(folder), facts.version), *_kept_owners(wanted, facts)]:
        hint = advise(
            "{} serves the personal one, which has no noise, so its answers can reveal this site's images; "
            "{} serves the joint one, which is private, but usually worse here",
            Flag("owner", owners[0]),
            Flag("variant", ALL),
        )
        raise ModelNotChosen("this site has a joint model and a personal one, so choose which to serve", hint=hint)


def _kept_owners(wanted: Wanted, facts: AdapterFacts) -> list[str]:
    """The owners of whom the site here keeps a personal model of this version."""
    site = site_here(wanted.site)
    if site is None or facts.version not in (results := KeptResults(site.private)).versions(facts.run):
        return []
    kept = results.read(facts.run, facts.version).values()
    return [result.client for evaluation in kept for result in evaluation.results if result.private]
