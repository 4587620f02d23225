"""The facts and warnings that the journal gets about the sites, at the start and when one joins later."""

from collections.abc import Collection, Iterable, Iterator, Sequence
from typing import Any

from quorate.learning.method import Method
from quorate.orchestrator.experiment import vote_rules
from quorate.orchestrator.experiment.plan import Plan
from quorate.orchestrator.experiment.starting_model import split_warnings
from quorate.orchestrator.experiment.unused_keys import owner_count_warnings
from quorate.orchestrator.simulation.simulator import Simulator
from quorate.protection.budget import group_epsilon
from quorate.schemas._site_classes import lone_class_warnings
from quorate.schemas.experiment import Setting
from quorate.schemas.from_events._image_sets import digests
from quorate.schemas.messages import Description
from quorate.schemas.run_records import OpenTask
from quorate.schemas.scores.untested import SiteTest


def adapters(method: Method, clients: Iterable[str]) -> dict[str, dict[str, str]]:
    """The fact `adapters`: the name of each client's adapter. No such fact if all clients train the same."""
    named = {client: name for client in clients if (name := method.adapter_of(client))}
    return {"adapters": named} if named else {}


def site_warnings(plan: Plan, description: Description) -> Iterator[str]:
    """What the description of a site, or of the pool, means for test images and for the privacy budget."""
    only_scores = plan.experiment.evaluate.all_images
    yield from split_warnings(description.split_changes, description.site, only_scores=only_scores)
    budget = plan.protection.budget
    clients = sum(split.weight > 0 for split in description.clients.values())
    if budget and description.site and clients > 1:
        whole = group_epsilon(budget.spent(budget.participations, budget.spec.clip), clients)
        yield (
            f"epsilon {budget.spec.epsilon:g} holds for each owner, but site {description.site} takes part as "
            f"{clients} owners: for all its images together epsilon is up to {whole:g}"
        )


def _tests(descriptions: Iterable[Description]) -> dict[str, dict[str, Any]]:
    """The fact `tests`."""
    tests = {d.site or "": _test(d) for d in descriptions}
    return {"tests": {site: test.model_dump(mode="json", exclude_defaults=True) for site, test in tests.items()}}


def _test(found: Description) -> SiteTest:
    left_out = found.split_changes.not_tested if found.split_changes else 0
    return SiteTest(classes=found.classes, review=found.review, gaps=found.gaps, left_out=left_out)


def _names_classes(description: Description) -> bool:
    """A site that adds noise and has no list names none, though it has some."""
    is_silent = not description.classes and any(split.uncounted for split in description.clients.values())
    return not is_silent


def _levels(descriptions: Iterable[Description]) -> dict[str, dict[str, str]]:
    """The fact `levels`, which a simulation does not have."""
    levels: dict[str, str] = {d.site: d.level for d in descriptions if d.site and d.level}
    return {"levels": levels} if levels else {}


def described_facts(
    plan: Plan,
    setting: Setting,
    descriptions: Collection[Description],
    missing: Iterable[OpenTask],
    simulator: Simulator,
) -> dict[str, Any]:
    """What the event `described` says. missing: the tasks of the sites that have not answered."""
    clients = {c: s.model_dump() for d in descriptions for c, s in d.clients.items()}
    classes = {found.site: found.classes for found in descriptions if found.site and _names_classes(found)}
    return {
        "clients": clients,
        "held_out": sorted({h for d in descriptions for h in d.held_out}),
        "skipped": {d.site or "pool": d.skipped for d in descriptions if d.skipped},
        "domains": {c: names for d in descriptions for c, names in d.domains.items()},
        "classes": setting.classes,
        "fingerprint": setting.fingerprint,
        "unknown": simulator.unknown(clients),
        "missing": sorted(task.site or "pool" for task in missing),
        **({"same_members": True} if plan.straggler_policy.has_same_members else {}),
        **adapters(plan.method, clients),
        **digests(setting.split),
        **({"site_classes": classes} if classes else {}),
        **_tests(descriptions),
        **_levels(descriptions),
    }


def first_warnings(plan: Plan, descriptions: Collection[Description]) -> Iterator[str]:
    """What the descriptions at the start of a run give reason to warn of."""
    for description in descriptions:
        yield from site_warnings(plan, description)
    classes = {found.site: found.classes for found in descriptions if found.site and _names_classes(found)}
    are_labels = plan.experiment.objective == "multi_label"
    hold_back = [found.site for found in descriptions if found.site and found.level == "masks"]
    yield from lone_class_warnings(classes, plan.experiment.model.classes, are_labels=are_labels, hold_back=hold_back)
    yield from vote_rules.warnings(plan, vote_rules.of_descriptions(descriptions))
    yield from vote_rules.codec_warnings(plan)
    yield from owner_count_warnings(plan, len(vote_rules.of_descriptions(descriptions)))


def late_site_warnings(plan: Plan, descriptions: Sequence[Description]) -> Iterator[str]:
    """What to warn of when the last of these sites has just joined."""
    yield from site_warnings(plan, descriptions[-1])
    before = vote_rules.of_descriptions(descriptions[:-1])
    yield from vote_rules.warnings(plan, vote_rules.of_descriptions(descriptions), before)


def site_facts(site: str, description: Description) -> dict[str, Any]:
    """What the event `joined` says of a site."""
    clients = {client: split.model_dump() for client, split in description.clients.items()}
    facts = {"site": site, "held_out": sorted(description.held_out), "domains": description.domains, "clients": clients}
    return facts | _tests([description]) | _levels([description])
