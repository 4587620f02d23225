"""Format 1 took folders called train and test for domains; now they are a split.

To change that in the middle of a run would remove owners, or let them train on their test images. So such a run gets an
explicit `domains`.
"""

from collections.abc import Callable

from quorate.schemas.experiment import Experiment, with_values
from quorate.schemas.run_records import Commit


def as_begun(experiment: Experiment, last: Commit | None, part_named: Callable[[str], str | None]) -> Experiment:
    """Return the experiment with its data read as they were when the run began.

    last: the run's last commit. part_named: the part of a split for which today's reader takes a folder's name.
    """
    data = experiment.data
    if last is None or data is None or data.name != "folder" or data.hold_out or data.params.get("domains"):
        return experiment
    domains = sorted({d for site in last.descriptions for named in site.domains.values() for d in named})
    parts = {part_named(domain) for domain in domains}
    if None in parts or not {"train"} < parts:
        return experiment
    return with_values(experiment, {"data.params.domains": {domain: [domain] for domain in domains}})
