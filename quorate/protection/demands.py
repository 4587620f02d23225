"""The records in which a protection answers. The defaults are those of a run without any."""

from dataclasses import dataclass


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


@dataclass(frozen=True)
class Remark:
    """What the user must know of an experiment, with the cure. is_refusal: it cannot run like this."""

    text: str
    is_refusal: bool = False
