"""The defaults of earlier releases, which the key `defaults` of an experiment selects.

`Switches` is the table of what each value changes. Other code asks `experiment.switches`, and compares no values.
"""

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Annotated, Any, Literal, get_args

from pydantic import BeforeValidator

Release = Annotated[Literal["0.3", "0.4", "0.29", "0.31", "0.32", "0.36", "0.38", "0.39"], BeforeValidator(str)]
"""A release that has its own defaults. To YAML, 0.3 without quotes is a number, and so there is no release 0.30."""

RELEASES: tuple[Release, ...] = get_args(get_args(Release)[0])
"""From the oldest to the newest."""

PLAIN_DEFAULTS: Release = "0.4"
"""Those of a file without the key."""

NEWEST_DEFAULTS = RELEASES[-1]
"""What `init` writes."""


@dataclass(frozen=True)
class Since:
    """A switch that is on with the defaults of this release and of all later ones."""

    release: Release

    def __get__(self, switches: "Switches", owner: type) -> bool:
        return switches.defaults in RELEASES[RELEASES.index(self.release) :]


@dataclass(frozen=True)
class Switches:
    """What a value of `defaults` changes. With "0.3", or with a text that is no release, all switches are off."""

    defaults: str

    names_defaults = Since("0.4")  # tasks have the key `defaults`, which workers of 0.3 refuse
    keeps_copies_together = Since("0.4")  # in the split; cross-validation needs that
    chooses_steps = Since("0.4")  # `auto_steps`, and the penalties of one-shot methods
    inherits_from_earlier_model = Since("0.4")  # its prompts, features and parameters
    withholds_private_class_counts = Since("0.4")

    has_method_defaults = Since("0.29")  # unset keys get the best values, and written ones are used or refused

    has_running_sum = Since("0.31")  # for masked methods that average
    fits_narrow_gate = Since("0.31")  # its width follows the classes, and it ends by its training error
    starts_without_slow_sites = Since("0.31")

    fits_private_rounds = Since("0.32")  # their counts of owners, and the warnings about noise
    has_adaptive_head = Since("0.32")  # with privacy per image or group
    has_noisy_scores = Since("0.32")
    shows_simulated_class_counts = Since("0.32")  # even with privacy
    has_fast_attention = Since("0.32")

    standardises = Since("0.36")  # with the methods' parameters for such features
    restarts_for_late_sites = Since("0.36")
    has_short_tasks = Since("0.36")
    ends_solver_sooner = Since("0.36")  # fewer updates, a proportional grace period, and `rounds.contraction`
    notices_dead_sites_early = Since("0.36")  # otherwise a silent site is expected for a whole deadline

    suits_captions = Since("0.38")  # `init` writes `cca` for them, and the linear adapter has a learning rate for them
    tolerates_slow_tasks = Since("0.38")  # one of them earns no short task, and does not delay FedCLIP's end

    pauses_before_exposure = Since("0.39")  # otherwise a run that newly singles a site out only warns


def differ_only_in_pauses(one: str, other: str) -> bool:
    """Whether two different values of `defaults` give an experiment the same settings."""
    return {one, other} == {"0.38", "0.39"}


def as_stored(experiment: Any) -> Any:
    """The values of an experiment that a run has stored. Releases up to 0.3 did not store `defaults`."""
    return {"defaults": "0.3", **experiment} if isinstance(experiment, Mapping) else experiment
