"""Sends the model of a finished run to the sites that never joined it. The others get it with their last evaluation.

Its URLs may die before a site returns. So a resumed run also sends the model to those whose last scores it lacks.
Everything follows from the store. So a run that was interrupted here, or is resumed later, sends the model again.
"""

import structlog

from quorate.infra.queues.bus import LocalBus, delivery_id
from quorate.infra.runtime import Runtime
from quorate.orchestrator.engine.effects.publisher import Publisher
from quorate.orchestrator.storage.commits import Commits
from quorate.schemas.experiment import Experiment
from quorate.schemas.messages import VISITORS
from quorate.schemas.run_records import Commit, Final, OpenTask, home

log = structlog.get_logger()


def send_to_absent_sites(
    experiment: Experiment, runtime: Runtime, commits: Commits, final: Final, *, again: bool = False
) -> None:
    """Leave each such site a task that is valid for a week. Raises BlobError, and StoreError if the broker is away."""
    has_result = experiment.sites and final.status == "finished" and not experiment.evaluate.all_images
    if isinstance(runtime.bus, LocalBus) or not (has_result and (last := commits.last())):
        return
    publisher = Publisher(final.run, experiment, runtime.blobs, runtime.bus)
    models = last.models[last.version]
    groups = {site: _group_of_visitor(site, last) for site in _absent_sites(experiment, commits, last)}
    for site, group in (groups | (_unscored_sites(commits, last) if again else {})).items():
        task = OpenTask(
            task_id=delivery_id(last.version, site), kind="evaluate", base=last.version, group=group, clients=(),
            site=site, asked_at=runtime.bus.clock.now(),
        )  # fmt: skip
        for _ in range(2):
            if publisher.send(task, final.setting or last.setting, models[group], is_last=True):
                break
            runtime.bus.backlog(site)  # raises in an outage, which the run waits out; else the site may have no key
        else:
            log.warning("the final model was not sent", run=final.run, site=site)


def _group_of_visitor(site: str, last: Commit) -> str:
    models = last.models[last.version]
    return VISITORS if VISITORS in models else home(site, last.assignment, models)


def _unscored_sites(commits: Commits, last: Commit) -> dict[str, str]:
    """The group of each site that has joined, but not scored the last version. A delivery has only one model."""
    scored = {e.client for e in commits.journal() if (e.event, e.version) == ("evaluated", last.version)}
    group_by_site = {}
    for d in last.descriptions:
        groups = {home(client, last.assignment, last.models[last.version]) for client in d.clients}
        is_unscored = scored.isdisjoint(d.clients | d.held_out) and d.site not in last.refused
        if d.site and is_unscored and len(groups) <= 1:
            group_by_site[d.site] = groups.pop() if groups else _group_of_visitor(d.site, last)
    return group_by_site


def _absent_sites(experiment: Experiment, commits: Commits, last: Commit) -> list[str]:
    """Those that have neither joined nor refused, nor were refused."""
    absent = set(experiment.sites or ()) - {description.site for description in last.descriptions}
    refused = set(last.refused)
    for event in commits.journal() if absent else ():  # it also knows what came after the last commit
        if event.event == "joined":
            absent.discard(event.facts["site"])
        elif event.event == "refused":
            refused.add(event.facts["site"])
        elif event.event == "invited":
            refused.difference_update(event.facts["sites"])
    return sorted(absent - refused)
