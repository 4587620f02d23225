"""Lets runs that an earlier release began go on with the data as that release read them.

Version 0.1 treated folders called train and test as domains; now they are a split. To change that in the middle of a
run would remove clients, or let them train on their test images. So these runs get an explicit `domains`.
"""

from quorate.data.reading.part_names import part_named
from quorate.orchestrator.storage.commits import Commits
from quorate.orchestrator.storage.places import moved_setting
from quorate.schemas.base import canonical
from quorate.schemas.experiment import Experiment, Setting, with_values
from quorate.schemas.run_records import Commit


def as_begun(experiment: Experiment, last: Commit | None) -> Experiment:
    """The experiment, with its data read as they were when the run began. last: the last commit of the run."""
    data = experiment.data
    if last is None or data is None or data.name != "folder" or data.hold_out or data.params.get("domains"):
        return experiment
    domains = sorted({d for site in last.descriptions for named in site.domains.values() for d in named})
    parts = {part_named(domain) for domain in domains}
    if None in parts or not {"train"} < parts:
        return experiment
    return with_values(experiment, {"data.params.domains": {domain: [domain] for domain in domains}})


def migrated(last: Commit, commits: Commits, experiment: Experiment) -> Commit:
    """The last commit of a run, with a setting that makes workers read the data as at first, but where they are now."""
    stored, begun = Setting.model_validate_json(commits.blobs.get(last.setting)), as_begun(experiment, last)
    setting = moved_setting(stored, experiment)
    if begun != experiment:
        setting = stored.model_copy(update={"experiment": begun})
    return last if setting == stored else last.model_copy(update={"setting": commits.put_setting(canonical(setting))})
