"""The warnings of `quorate check` on owners and classes that a run will be unable to test."""

from collections.abc import Iterator, Sequence

from quorate.data.images import Images
from quorate.data.splitting.group_split import units_of
from quorate.data.splitting.owners import Owners
from quorate.data.splitting.run_split import Splitter
from quorate.data.splitting.split_gaps import find_gaps, site_test
from quorate.infra.terminal.formatting import listed
from quorate.orchestrator.outcome import untested
from quorate.schemas.experiment import Experiment, SiteData
from quorate.schemas.scores.untested import Gaps, SiteTest, Untested

REPLACED = ("untested", "untested owners")
"""The kinds of findings of `quorate init` that say the same without the cause."""

_FEWEST_PRIVATE = 14
"""With fewer images or groups, chance draws none for the test in more than one of 20 cases: 0.8 ** 13 is 0.055."""


def of_experiment(experiment: Experiment, owners: Owners) -> Iterator[str]:
    """Yield the warnings on a simulation whose owners have the split of its run."""
    if gaps := site_test(owners, experiment).gaps:
        found = _untested(gaps, owners.classes)
        yield from untested.of_owners(found, has_captions=owners.objective == "captions")
        if not owners.clients.keys() <= gaps.owners.keys():
            yield from untested.of_classes(found, _noun(owners))


def of_site(site: SiteData, images: Images, owners: Owners) -> Iterator[str]:
    """Yield the warnings on a site, which does not know its runs. owners: with the split 60/20/20."""
    has_folds = site.policy.allows_folds and not site.policy.epsilon
    when = "without cross-validation, there is " if has_folds else ""
    gaps = find_gaps(owners)
    yield from (when + text for text in untested.of_owners(Untested(owners=gaps.owners), for_site=True))
    if site.policy.epsilon and not owners.has_given_split:
        tested = (owner for name, owner in owners.clients.items() if name not in gaps.owners)
        if small := [owner.name for owner in tested if len(set(units_of(owner.images))) < _FEWEST_PRIVATE]:
            yield (
                f"with privacy, chance decides the part of each image or group, and may leave no test image at "
                f"{listed(small)} (add images of other patients or groups)"
            )
    if has_folds:
        splitter = Splitter(site.data, 0, "site", uses_all_labels=True)
        gaps = find_gaps(splitter.owners(images, splitter.decide(images)[0]))
    if not owners.clients.keys() <= gaps.owners.keys():
        for text in untested.of_classes(_untested(gaps, owners.classes), _noun(owners)):
            yield f"unless other sites make up for it, {text}"


def _untested(gaps: Gaps, classes: Sequence[str]) -> Untested:
    """Without the classes that lack training images, of which `data_warnings` speaks."""
    found = Untested.of([SiteTest(classes=tuple(classes), gaps=gaps)], classes, gaps.owners)
    return found.model_copy(update={"without_training": ()})


def _noun(owners: Owners) -> str:
    return "label" if owners.objective == "multi_label" else "class"
