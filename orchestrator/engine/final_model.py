"""Sends the model of a finished run to the sites that never joined it. The others get it with their last evaluation.

Everything follows from the store. So a run that was interrupted here, or is resumed later, sends the model again.
"""

import structlog

from quorate.infra.queues.bus import LocalBus, delivery_id
from quorate.infra.runtime import Runtime
from quorate.orchestrator.engine.publisher import Publisher
from quorate.orchestrator.storage.commits import Commits
from quorate.schemas.experiment import Experiment
from quorate.schemas.messages import VISITORS
from quorate.schemas.run_records import Commit, Final, OpenTask, home

log = structlog.get_logger()


def send_to_absent_sites(experiment: Experiment, runtime: Runtime, commits: Commits, final: Final) -> None:
    """Leave each such site a task that is valid for a week. Raises BlobError, and StoreError if the broker is away."""
    has_result = experiment.sites and final.status == "finished" and not experiment.evaluate.all_images
    if isinstance(runtime.bus, LocalBus) or not (has_result and (last := commits.last())):
        return
    publisher, models = Publisher(final.run, experiment, runtime.blobs, runtime.bus), last.models[last.version]
    for site in _absent_sites(experiment, commits, last):
        group = VISITORS if VISITORS in models else home(site, last.assignment, models)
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


def _absent_sites(experiment: Experiment, commits: Commits, last: Commit) -> list[str]:
    """Those that have neither joined nor refused, nor were refused."""
    absent = set(experiment.sites or ()) - {found.site for found in last.descriptions}
    refused = set(last.refused)
    for event in commits.journal() if absent else ():  # it also knows what came after the last commit
        if event.event == "joined":
            absent.discard(event.facts["site"])
        elif event.event == "refused":
            refused.add(event.facts["site"])
        elif event.event == "invited":
            refused.difference_update(event.facts["sites"])
    return sorted(absent - refused)
