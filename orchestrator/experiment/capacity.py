"""Compares the estimate of a run with what this machine and the key holder can take, before anything is encoded."""

import shutil
from contextlib import suppress
from dataclasses import dataclass, field

from quorate.data.splitting.owners import Owners
from quorate.infra import memory
from quorate.infra.settings import Settings, folder
from quorate.learning.footprint import (
    CLEARLY,
    CLOSE,
    memory_with_swap,
    nearest_folder,
    rounded,
    works_on_features,
)
from quorate.orchestrator.experiment import fold_rules, starting_model
from quorate.orchestrator.experiment.estimate import Estimate, Shapes, Tower, estimate
from quorate.orchestrator.experiment.plan import Plan
from quorate.protection.choice import protection_of
from quorate.protection.key_holder_client import invited_limit
from quorate.schemas.advice import Command
from quorate.schemas.errors import ConfigError
from quorate.schemas.experiment import Experiment
from quorate.workers.execution.site_result import split_of


@dataclass
class Fit:
    """How a run fits. line: its estimate; empty if there is none."""

    line: str = ""
    warnings: list[str] = field(default_factory=list)
    problems: list[ConfigError] = field(default_factory=list)

    def add(self, message: str, cure: str, *, is_clear: bool) -> None:
        """Note a shortage."""
        if is_clear:
            self.problems.append(ConfigError(message, hint=cure))
        else:
            self.warnings.append(f"{message}, which may be too little ({cure})")


def of_simulation(plan: Plan, owners: Owners, environment: Settings) -> Fit:
    """How a run with simulated owners fits, whose backbone is on this machine. Raises ConfigError."""
    if not (works_on_features(plan.method) or plan.method.traits.probes):
        return Fit()
    splits = [split_of(owner) for owner in (owners.clients | owners.held_out).values()]
    classes, tower = len(starting_model.classes_of(plan.experiment, owners.classes)), Tower.of(plan)
    if _is_too_large_for_folds(plan, owners):
        plan = plan.without_folds()
    try:
        shapes = Shapes.for_classes(plan, classes, tower)
        needs = estimate(plan, shapes, tower, [splits])
    except Exception:  # a plugin may need the real classes or the backbone, and must run without an estimate
        return Fit()
    fit = Fit(needs.line(plan))
    fit.problems += filter(None, [too_large_to_unmask(plan, shapes, environment.key_holder)])
    if environment.bus.startswith("local:"):
        _check_memory(needs, plan.experiment, fit)
        _check_disk(needs, plan.experiment, environment, fit)
    return fit


def _is_too_large_for_folds(plan: Plan, owners: Owners) -> bool:
    splits = [split_of(owner) for owner in (owners.clients | owners.held_out).values()]
    classes = len(starting_model.classes_of(plan.experiment, owners.classes))
    return bool(fold_rules.against_auto(plan.experiment, splits, classes, starting_model.earlier_run(plan.experiment)))


def too_large_to_unmask(plan: Plan, shapes: Shapes, key_holder: str) -> ConfigError | None:
    """The error if the key holder at this URL has joined by invitation, and does not take the first update."""
    if not (plan.experiment.secure_aggregation and plan.versions and key_holder.startswith("site:")):
        return None
    limit = invited_limit(shapes.first_bits(plan))
    if (size := shapes.first_sent(plan)) <= limit:
        return None
    smaller = _cheaper(plan.experiment) or ("name fewer candidates" if shapes.targets else "train a smaller adapter")
    return ConfigError(
        f"a masked update has {-(-size >> 20)} MiB, but an invited key holder takes at most {limit >> 20} MiB",
        hint=f"{smaller}, or use " + Command("key-holder serve").quoted,
    )


def _cheaper(experiment: Experiment) -> str:
    """The advice to turn off what makes this run large; empty if nothing does."""
    has_folds = protection_of(experiment).makes_folds
    keys = {"use_all_labels: false": has_folds, "model.inner_blocks: false": experiment.model.inner_blocks}
    return f"set {' or '.join(on)}" if (on := [key for key, is_on in keys.items() if is_on]) else ""


def _check_memory(needs: Estimate, experiment: Experiment, fit: Fit) -> None:
    """A refusal counts swap and leaves out the backbone, which a run on cached features does not need."""
    if needs.memory > CLOSE * (limit := memory.memory_limit()):
        message = f"the run needs about {rounded(needs.memory)} of memory, and this machine allows {rounded(limit)}"
        cure = f"{_cheaper(experiment) or 'use fewer images'}, or use a machine with more memory"
        fit.add(message, cure, is_clear=needs.memory - needs.backbone > CLEARLY * memory_with_swap())


def _check_disk(needs: Estimate, experiment: Experiment, environment: Settings, fit: Fit) -> None:
    """Only a lack of room for the store is a clear case, because the features may be cached already."""
    store = folder(environment.blobs) if environment.blobs.startswith("file:") else None
    stored = needs.store + needs.private
    with suppress(OSError):
        cache_disk, store_disk = nearest_folder(environment.cache), store and nearest_folder(store)
        is_shared = store_disk and store_disk.stat().st_dev == cache_disk.stat().st_dev
        places = [] if is_shared else [(cache_disk, "QUORATE_CACHE", needs.cache, 0.0)]
        if store_disk:
            places.append((store_disk, "QUORATE_BLOBS", stored + (needs.cache if is_shared else 0), stored))
        for place, variable, size, certain in places:
            usage = shutil.disk_usage(place)
            if usage.total and size > CLOSE * usage.free:
                message = (
                    f"the run needs about {rounded(size)} of disk in {place}, where {rounded(usage.free)} are free"
                )
                cures = filter(None, (_cheaper(experiment), "make room", f"or set {variable} to a larger disk"))
                fit.add(message, ", ".join(cures), is_clear=certain > CLEARLY * usage.free)
