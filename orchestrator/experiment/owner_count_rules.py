"""Warns of settings that have no effect with the run's number of owners."""

from collections.abc import Iterator

from quorate.orchestrator.experiment.plan import Plan


def owner_count_warnings(plan: Plan, owners: int) -> Iterator[str]:
    """owners: how many train. A site that has not joined yet counts as one."""
    experiment = plan.experiment
    owners = max(owners, len(experiment.sites or ()))
    if not (plan.versions and owners):
        return
    if ":" not in experiment.selector.name:
        yield from plan.selector.owner_count_warnings(owners, experiment.rounds.in_flight)
    key = experiment.method_profile.variants_param
    if isinstance(count := experiment.method.params.get(key), int) and count > owners:
        yield f"method.params.{key} is {count}, but there cannot be more {key} than owners (set {owners} or fewer)"
