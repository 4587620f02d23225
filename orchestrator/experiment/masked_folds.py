"""The rule that keeps the folds of a masked run from isolating the images of a rare class.

The sums of a run with folds can be taken apart by class and fold. So in every masked sum, each class must *fill* the
folds of three sites: it must be in all five folds of one of their owners. A simulated owner counts as a site. A site
that does not say which classes fill its folds has none.

A sum may lack some owners. If all sums have the members of the first one, that one waits for as many as the rule needs
(`Plan.least`). Any other run has folds only if every sum of `rounds.floor` owners meets the rule.
"""

from collections import Counter
from collections.abc import Collection, Iterable, Iterator, Sequence
from math import inf

from quorate.orchestrator.experiment.fold_rules import WITHOUT_ALL_LABELS, has_masked_folds
from quorate.orchestrator.experiment.label_rules import exposed_labels
from quorate.schemas.experiment import Experiment, Setting
from quorate.schemas.exposure import FEW
from quorate.schemas.messages import Description
from quorate.schemas.names import first_names, reading
from quorate.schemas.splits import FOLDS_ISOLATE

MOST_NAMED = 6


def against_sites(experiment: Experiment, sites: Collection[Description], *, has_same_members: bool) -> str:
    """Return why a run that begins with these sites must do without folds; empty if it need not."""
    owners = _owners(sites)
    floor = experiment.rounds.floor
    is_doomed = len(owners) < floor and experiment.rounds.versions
    if is_doomed or not has_masked_folds(experiment):
        return ""
    if reason := against_count(experiment, len({site.site or owner for owner, site in owners.items()})):
        return reason
    needed = _needed_by_class(experiment, sites)
    noun = _noun(experiment)
    if rare := [name for name, count in needed.items() if count == inf]:
        lack = f"fewer than three {noun} have {_in_every_fold(experiment, rare)}"
        return f"{lack}, so {FOLDS_ISOLATE}{_silence(sites)}"
    if not has_same_members and (scarce := [name for name, count in needed.items() if count > floor]):
        return (
            f"in a sum of {floor} owners, fewer than three {noun} may have {_in_every_fold(experiment, scarce)}, so "
            f"{FOLDS_ISOLATE} (rounds.floor: {max(needed.values())} keeps the folds){_silence(sites)}"
        )
    return ""


def against_count(experiment: Experiment, sites: int) -> str:
    """Return why so many sites are too few for folds, whatever their classes; empty if they are not."""
    is_too_few = has_masked_folds(experiment) and sites <= FEW
    return f"with fewer than three {_noun(experiment)}, {FOLDS_ISOLATE}" if is_too_few else ""


def fewest_owners(experiment: Experiment, sites: Collection[Description]) -> int:
    """Return from how many owners on every sum meets the rule; 0 for a run without folds, or from before the rule."""
    return max((int(count) for count in _needed_by_class(experiment, sites).values() if count < inf), default=0)


def about_first_sum(experiment: Experiment, fewest: int) -> str:
    """Return a note if the rule needs more owners than the floor; else nothing. fewest: see `fewest_owners`."""
    if fewest <= experiment.rounds.floor:
        return ""
    return (
        f"the first sum needs {fewest} owners, so that three {_noun(experiment)} hide each class in every fold; "
        f"with use_all_labels: false it needs {experiment.rounds.floor}"
    )


def against_late_site(agreed: Setting, sites: Collection[Description], late: Description, least: int) -> str:
    """Return why a site cannot join a run whose sums have at least so many owners; empty if it can."""
    experiment = agreed.experiment
    left_out = agreed.left_out_labels
    meets_rule = all(count <= least for count in _needed_by_class(experiment, sites, left_out).values())
    if not (has_masked_folds(experiment) and meets_rule):
        return ""
    needed = _needed_by_class(experiment, [*sites, late], left_out)
    if scarce := [name for name, count in needed.items() if count > least]:
        lack = f"in a sum with it, fewer than three sites may have {_in_every_fold(experiment, scarce)}"
        return f"{lack}, so {FOLDS_ISOLATE}; {WITHOUT_ALL_LABELS}{_silence([late])}"
    return ""


def _needed_by_class(
    experiment: Experiment, sites: Collection[Description], left_out: Iterable[str] = ()
) -> dict[str, float]:
    """For each class in the sums, from how many owners on every sum has three sites that it fills; inf if none has."""
    owners = _owners(sites)
    spelled = {reading(name): name for name in _summed_classes(experiment, sites)}
    fillers = {key: Counter[str]() for key in spelled}
    for owner, site in owners.items():
        for key in fillers.keys() & set(map(reading, (site.filled_folds or {}).get(owner, ()))):
            fillers[key][site.site or owner] += 1
    unlearned = {*map(reading, left_out), *exposed_labels(sites, experiment.rounds.floor)}
    return {name: _needed(len(owners), fillers[key]) for key, name in sorted(spelled.items()) if key not in unlearned}


def _needed(owners: int, fillers: Counter[str]) -> float:
    """The largest sum that breaks the rule lacks only the filling owners of the third site and those after it."""
    lacking = sum(count for _, count in fillers.most_common()[FEW:])
    return owners - lacking + 1 if lacking else inf


def _summed_classes(experiment: Experiment, sites: Iterable[Description]) -> Iterator[str]:
    """A class without training images adds nothing to the sums, but the images that lack a label do."""
    for site in sites:
        if experiment.objective == "multi_label":
            yield from site.classes
            yield from (label for labels in (site.recorded or {}).values() for label in labels)
        elif experiment.objective == "single_label" and _owners([site]):
            yield from _trained(site)


def _trained(site: Description) -> list[str]:
    untrained = set(site.gaps.without_training if site.gaps else ())
    return [name for name in site.classes if name not in untrained]


def _owners(sites: Iterable[Description]) -> dict[str, Description]:
    """The site of each owner that trains."""
    return {owner: site for site in sites for owner, split in site.clients.items() if split.train}


def _noun(experiment: Experiment) -> str:
    return "sites" if experiment.sites else "owners"


def _in_every_fold(experiment: Experiment, classes: Sequence[str]) -> str:
    names = first_names(classes, MOST_NAMED)
    return f"images {'with and without' if experiment.objective == 'multi_label' else 'of'} {names} in every fold"


def _silence(sites: Iterable[Description]) -> str:
    """The end of a reason, which names the sites that do not say which classes fill their folds."""
    silent = [site.site or "the pool" for site in sites if site.filled_folds is None and _owners([site])]
    return f"; {first_names(silent, MOST_NAMED)} must allow policy.per_class to count" if silent else ""
