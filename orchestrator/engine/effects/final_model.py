"""Sends the model of a finished run to the sites that never joined it. The others get it with their last evaluation.

Its URLs may die before a site returns, and a cleared run deletes what they lead to. So a resumed or a cleared run also
sends the model to those whose last scores it lacks.
Everything follows from the store. So a run that was interrupted here, or is resumed later, sends the model again.
"""

import structlog

from quorate.infra.queues.bus import LocalBus, delivery_id
from quorate.infra.runtime import Runtime
from quorate.orchestrator.engine.effects.publisher import Publisher
from quorate.orchestrator.storage.commits import Commits
from quorate.schemas.experiment import Experiment
from quorate.schemas.messages import VISITORS
from quorate.schemas.run_records import Cleared, Commit, Final, OpenTask, home, variant_to_use

log = structlog.get_logger()


def send_to_absent_sites(
    experiment: Experiment, runtime: Runtime, commits: Commits, final: Final, *, again: bool = False
) -> None:
    """Leave each such site a task that is valid for a week. Raises BlobError, and StoreError if the broker is away."""
    has_result = experiment.sites and final.status == "finished" and not experiment.evaluate.all_images
    if isinstance(runtime.bus, LocalBus) or not (has_result and (last := commits.last())):
        return
    publisher = Publisher(final.run, experiment, runtime.blobs, runtime.bus)
    cleared = commits.cleared() or Cleared()
    models = {group: cleared.in_place_of(blob) for group, blob in last.models[last.version].items()}
    groups = {site: _group_of_visitor(site, last) for site in _absent_sites(experiment, commits, last)}
    for site, group in (groups | (_unscored_sites(experiment, commits, last) if again else {})).items():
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


def awaits_evaluation(experiment: Experiment, commits: Commits, final: Final, *, has_personal_models: bool) -> bool:
    """Whether a site has not scored the last version, and a delivery of one joint model would not serve it."""
    last = commits.last()
    unscored = _unscored_groups(experiment, commits, last) if last and final.status == "finished" else {}
    return any(has_personal_models or len(groups) > 1 for groups in unscored.values())


def _unscored_sites(experiment: Experiment, commits: Commits, last: Commit) -> dict[str, str]:
    """The group of each site that has not scored the last version. A delivery has only one model."""
    unscored = _unscored_groups(experiment, commits, last)
    return {site: groups.pop() for site, groups in unscored.items() if len(groups) == 1}


def _unscored_groups(experiment: Experiment, commits: Commits, last: Commit) -> dict[str, set[str]]:
    """The groups of each site that has joined, but not scored the last version."""
    scored = {e.client for e in commits.journal() if (e.event, e.version) == ("evaluated", last.version)}
    models = last.models[last.version]
    found = {}
    for d in last.descriptions:
        if d.site and scored.isdisjoint(d.clients | d.held_out) and d.site not in last.refused:
            groups = {variant_to_use(client, last.assignment, models, experiment.method.name) for client in d.clients}
            found[d.site] = groups or {_group_of_visitor(d.site, last)}
    return found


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
