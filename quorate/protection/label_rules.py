"""What a run with several labels does about those that only some owners record.

Only these owners add to the sums of such a label. So masks hide its sums only if they are at least `rounds.floor`.
If a site demands the same members in every sum, that floor is all owners.
"""

from collections import Counter
from collections.abc import Collection, Iterable, Sequence

from quorate.schemas.errors import ConfigError
from quorate.schemas.experiment import Experiment, Setting
from quorate.schemas.messages import Description
from quorate.schemas.names import reading, unknown_names

MOST_NAMED = 8

CURES = "record them at more sites; unless a site demands masks, a lower rounds.floor helps too"


def exposed_labels(sites: Iterable[Description], floor: int, clients: Collection[str] | None = None) -> set[str]:
    """Return the labels, as `reading` spells them, that a masked sum of these clients would not hide.

    clients: by default all that train.
    """
    recorders, complete = _recorders(sites, clients)
    return {label for label in recorders if recorders[label] + complete < floor}


def _recorders(sites: Iterable[Description], clients: Collection[str] | None) -> tuple[Counter[str], int]:
    """How many clients name each label among those that they record, and how many know all labels."""
    recorders = Counter[str]()
    complete = 0
    for site in sites:
        for client, split in site.clients.items():
            if not split.weight or (clients is not None and client not in clients):
                continue
            if (labels := (site.recorded or {}).get(client)) is None:  # its list of labels says something about all
                complete += 1
                continue
            recorders.update(set(map(reading, labels)))
    return recorders, complete


def left_out(experiment: Experiment, sites: Collection[Description], classes: Sequence[str]) -> tuple[str, ...]:
    """Return the classes that a run must not learn. Raises ConfigError if that leaves none."""
    if not (experiment.secure_aggregation and any(site.recorded for site in sites)):
        return ()
    recorders, complete = _recorders(sites, None)
    found = tuple(name for name in classes if recorders[reading(name)] + complete < experiment.rounds.floor)
    if found and len(found) == len(classes):
        raise ConfigError(f"no label is left, because {_cause(experiment)}", hint=CURES)
    return found


def warnings(agreed: Setting) -> Iterable[str]:
    """Name the labels that a run leaves out."""
    labels, experiment = agreed.left_out_labels, agreed.experiment
    for start in range(0, len(labels), MOST_NAMED):
        names = ", ".join(labels[start : start + MOST_NAMED])
        yield f"the run does not learn {names}: {_cause(experiment)} ({CURES})"


def against_late_site(agreed: Setting, sites: Collection[Description], late: Description) -> str:
    """Return why a site cannot join a masked run that has begun; empty if it can."""
    experiment = agreed.experiment
    exposed = exposed_labels([*sites, late], experiment.rounds.floor) if experiment.secure_aggregation else set()
    learned = unknown_names(agreed.classes or (), agreed.left_out_labels)
    if shown := [name for name in learned if reading(name) in exposed]:
        return f"masks would not hide its sums of {shown[0]!r}, which too few owners record; a new run can take it"
    return ""


def _cause(experiment: Experiment) -> str:
    return f"fewer than {experiment.rounds.floor} owners record each, so masks would not hide their sums"
