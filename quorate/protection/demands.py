"""The records in which a protection answers. The defaults are those of a run without any."""

from collections.abc import Mapping
from dataclasses import dataclass, field

from quorate.schemas.events import StartedEvent
from quorate.schemas.privacy import PrivacySpent

NO_GUARANTEE = (
    "An update can reveal something about the images it was trained on, and so can the model. It comes with no "
    "guarantee such as differential privacy."
)


@dataclass(frozen=True)
class RoundLimits:
    """What a protection demands of the rounds. The engine's core knows nothing else of it."""

    fewest_at_start: int  # the owners that a run needs to begin
    may_end_anywhere: bool  # any version may be the last, so every evaluation must be complete
    may_restart: bool  # the training may start anew when a late site is ready
    scores_last_anew: bool  # a run that stops early evaluates its last version once more
    parties: frozenset[str] = frozenset()  # those besides the sites without which no version can be made
    counts_owner_once: bool = False  # a version has at most one update of each owner
    keeps_shares: bool = False  # an owner's latest update stays in a sum from which nobody can take it
    needs_all_moments: bool = False  # the opening rounds wait for every owner
    passes_over_slow: bool = False  # no grace period is spent on an owner that was late for the last version
    guards_rare_labels: bool = False  # a round stays open while too few of its owners record some label
    ranks_versions: bool = True  # scores may choose the best version
    lends_models: bool = True  # sites may score each other's own models
    sums_anew: bool = False  # a sum has only the updates of its own round, so the round waits for every owner
    opens_jointly: bool = False  # what owners send only once ties all later sums to the owners of the first
    needs_quorum: bool = False  # the run needs `rounds.quorum` owners, and cannot make do with all that there are


@dataclass(frozen=True)
class Obstacles:
    """Why a protection rules something out, as a clause that can follow "because". Empty if it does not."""

    restart: str = ""  # `rounds.restart`
    early_start: str = ""  # rounds that begin while a site is still encoding
    short_tasks: str = ""  # `rounds.short_tasks`
    latest_models: str = ""  # `rounds.keep_latest`
    all_labels: str = ""  # `use_all_labels`; an experiment that writes it is refused
    folds: str = ""  # `use_all_labels`; an experiment that writes it runs without, and gets a note
    test_share: str = ""  # `evaluate.test_share`
    error_rate: str = ""  # `evaluate.error_rate` in a simulation
    exact_moments: str = ""  # an opening round that sends the moments of the features as they are
    noisy_scores: str = "only sites with privacy per image or group add noise to their scores"


@dataclass(frozen=True)
class Phrases:
    """The parts of messages that depend on the protection. Empty if it adds nothing."""

    floor_cure: str = "add a site, or lower rounds.floor"  # for a run that needs all its sites
    missed_round: str = ""  # a sentence on what it costs a site that the others go on without it
    whole_sum_cure: str = ""  # a sentence on how the others could go on, if each sum needs every owner
    late_sites: str = ""  # a sentence on what it costs `{sites}` to join after the end, without its full stop
    labels: tuple[str, ...] = ()  # its parts with their numbers, for a table of runs
    parts: tuple[str, ...] = ()  # the same for a sentence, each to follow "with"
    equal_weights: str = ""  # a sentence that says so, if it takes away the weights that the owners would have
    spends_again: str = ""  # a clause, with its leading "and", on what it costs to train an experiment once more
    chance: str = ""  # a clause on why two runs of one experiment and seed differ


@dataclass(frozen=True)
class Remark:
    """What the user must know of an experiment, with the cure. is_refusal: it cannot run like this."""

    text: str
    is_refusal: bool = False


@dataclass(frozen=True)
class RunFacts:
    """What a journal says of a run, besides its experiment."""

    started: StartedEvent
    spent: PrivacySpent | None = None  # a site's copy does not know it
    owners_by_site: Mapping[str, int] = field(default_factory=dict)


@dataclass(frozen=True)
class Account:
    """The sentences of a report on the protection of its run. The defaults are those of a run without any."""

    # --- the first screen
    simulation: str = "This simulation adds no noise. Real sites will, by default."  # only if the run was one
    effect: tuple[str, ...] = ()  # what hid the updates, in plain words
    details: tuple[str, ...] = ()  # more of that, where there is room
    newcomers: str = ""  # what it costs `{sites}` that the run of `start_from` lacked them

    # --- the section on privacy
    sums: tuple[str, ...] = ()  # what the coordinator could read of the updates
    guarantee: tuple[str, ...] = (NO_GUARANTEE,)  # for the joint model
    earlier_model: tuple[str, ...] = ()  # whether that covers the model of `start_from`


def as_sentence(promise: str) -> str:
    """Return what `Protection.promise` says with a capital and a full stop."""
    return f"{promise[0].upper()}{promise[1:]}."
