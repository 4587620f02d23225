"""What a seed draws. All times are seconds."""

from dataclasses import dataclass, replace
from functools import cache
from math import inf
from random import Random

from quorate.orchestrator.engine.core.rules import Rules
from quorate.orchestrator.engine.modes import Setup, early_start, same_members
from quorate.orchestrator.experiment.plan import Plan, load_plan
from quorate.schemas.experiment import Experiment
from quorate.schemas.messages import Description, Split
from quorate.schemas.rounds import ANY_STALENESS
from tests.support.simulation.method import MadeUpMethod
from tests.support.states import NoSimulation

RUN = "r"
MODEL = {"backbone": {"name": "tiny"}}
CLASSES = ("cat", "dog")
MASKED = ("masked", "same members", "demanded members", "running sum")
WITH_VARIANTS = ("pool", "variants", "refined")
KINDS = ("no modes", "plain", "early start", "privacy", *MASKED, *WITH_VARIANTS)
HABITS = ("slow", "slow", "away", "dead", "late", "refusing", "pending", "twice", "failing", "faulty")
POOL_HABITS = ("slow", "replaced", "replaced", "dead", "late", "cold", "cold", "twice", "failing", "breaking", "losing")
LONG_PAUSE_S = 200
"""Longer than any site stays away that returns."""
SLOW_S = 30
"""A task that takes so long is beyond every deadline, but within its own time."""


@dataclass(frozen=True)
class Habits:
    """How a site or the pool behaves. A worker of the pool that is away is being replaced."""

    task_s: tuple[int, ...] = (1,)  # each task to train or merge takes one of these
    encode_s: int = 1
    away: tuple[float, float] = (inf, inf)  # from when until when it has no worker
    pending: tuple[float, float] = (inf, inf)  # from when until when its owner has not approved the run
    cold: tuple[float, float] = (inf, inf)  # from when until when its worker fills an empty cache
    refuses_from: float = inf
    removed_at: float = inf  # only after it has died
    repeats: float = 0.0  # the share of its answers that arrive twice
    fails: float = 0.0  # the share of its attempts that fail
    breaks: float = 0.0  # the share of its tasks that fail for good
    loses: float = 0.0  # the share of its attempts that never reach it
    faulty: float = 0.0  # the share of its updates that the loop rejects

    @property
    def is_dependable(self):
        """Whether it always returns, and then does its tasks well and in time."""
        is_dead_for_good = self.away[0] < self.away[1] == inf
        has_faults = self.fails or self.faulty or self.breaks or self.loses
        return not (is_dead_for_good or max(self.task_s) > SLOW_S or self.refuses_from < inf or has_faults)

    @property
    def is_steady(self):
        """Whether it is dependable, and at work all the time."""
        return self.is_dependable and self.away[0] == self.pending[0] == inf


@dataclass(frozen=True)
class Scenario:
    """A run and its troubles. The key None stands for the pool.

    has_start: otherwise version 0 and its scores are there already, which saves time.
    encodes: the start has a stage for that. crashes: how often the loop does at most.
    """

    kind: str
    plan: Plan
    method: MadeUpMethod
    descriptions: dict[str | None, Description]
    habits: dict[str | None, Habits]
    has_start: bool
    encodes: bool
    crashes: int

    @property
    def clients(self):
        return [client for description in self.descriptions.values() for client in description.clients]

    @property
    def must_finish(self):
        """Whether the run has no excuse to fail. A pool that only merges is none."""
        is_patient = self.plan.experiment.pause_s == LONG_PAUSE_S
        return is_patient and all(self.habits[site].is_dependable for site in self.descriptions)

    def rules(self, descriptions=()):
        """The rules of the run, once it has begun with these sites."""
        plan = self.plan.among(descriptions)
        setup = Setup(plan)
        privacy = plan.experiment.privacy
        return Rules(
            RUN,
            plan.experiment,
            plan.straggler_policy,
            plan.selector,
            NoSimulation(),
            modes=() if self.kind == "no modes" else (*early_start.modes(setup), *same_members.modes(setup)),
            least=plan.least,
            max_updates=privacy.participations if privacy else None,
            is_incremental=plan.method.traits.incremental,
            ensembles=self.method.ensembles,
            keeps_latest=plan.experiment.rounds.keep_latest or self.method.ensembles,
        )

    def __str__(self):
        experiment = self.plan.experiment.model_dump(exclude_unset=True)
        sites = (f"{site or 'pool'}: {habits}" for site, habits in self.habits.items())
        return "\n".join([f"{self.kind}: {experiment}", f"{self.clients}: {self.method}", *sites])


def draw(random: Random, scale: int) -> Scenario:
    """scale: multiplies the versions, the troubles and the crashes."""
    kind = random.choice(KINDS)
    sites = "abcde"[: random.choice((3, 3, 3, 3, 3, 4, 4, 5))]
    descriptions = {site: _description(site, _owners(random, site)) for site in sites}
    method = _method(random, kind)
    has_late_site = kind == "early start" or (kind in ("variants", "refined") and random.random() < 0.3)
    has_start = has_late_site or random.random() < 0.2
    encodes = has_late_site or (has_start and random.random() < 0.2)
    latest = scale * (6 if has_start else 3)
    habits = _habits(random, sites, HABITS, scale, latest)
    if random.random() < 0.4:
        slow = random.choice(sites)
        habits[slow] = replace(habits[slow], task_s=random.choice(((4,), (7,), (1, SLOW_S))))
    if kind == "pool":
        descriptions, habits = {None: _description(None, tuple(sites))}, {}
    if kind == "pool" or method.refines:
        habits |= _habits(random, [None], POOL_HABITS, scale, 2 * latest)
    special = random.choice(sites)
    if kind == "demanded members":
        descriptions[special] = descriptions[special].model_copy(update={"same_members": True})
    if has_late_site:
        habits[special] = replace(habits[special], encode_s=random.choice((15, 20, 60)))
    experiment = _experiment(random, kind, method, descriptions, scale)
    plan = replace(_plugins(experiment.method.name), experiment=experiment)
    return Scenario(
        kind, plan, method, descriptions, habits, has_start, encodes, crashes=scale * random.choice((0, 1, 1, 1, 3))
    )


def _owners(random, site):
    return (f"{site}.1", f"{site}.2") if random.random() < 0.1 else (site,)


def _method(random, kind):
    if kind not in WITH_VARIANTS:
        return MadeUpMethod()
    variants = random.choice(("fixed", "found", "found") if kind == "variants" else ("", "", "fixed", "fixed", "found"))
    refines = kind == "refined" or (kind == "pool" and random.random() < 0.3)
    return MadeUpMethod(variants, mixes=random.random() < 0.3, refines=refines, seed=random.randrange(100))


@cache
def _plugins(method):
    return load_plan(
        Experiment.model_validate({"name": RUN, "sites": ["a"], "model": MODEL, "method": {"name": method}})
    )


@cache
def _description(site, owners):
    clients = dict.fromkeys(owners, Split(train=5, test=1))
    return Description(site=site, clients=clients, classes=CLASSES, fingerprint="clip")


def _experiment(random, kind, method, descriptions, scale):
    is_incremental = kind == "same members" or (kind == "plain" and random.random() < 0.3)
    owners = sum(len(description.clients) for description in descriptions.values())
    lengths = (3, 6, 8) if method.variants or kind == "running sum" else (2, 2, 3, 5)
    values = {
        "name": RUN,
        "seed": random.randrange(100),
        **({"data": {"params": {"root": "/nowhere"}}} if kind == "pool" else {"sites": list(descriptions)}),
        "model": MODEL,
        "method": {"name": "logistic" if is_incremental else "licfl" if method.variants == "found" else "fedavg"},
        "rounds": {"versions": scale * random.choice(lengths), **_rounds(random, kind, owners, is_incremental)},
        "start_s": random.choice((20, 100, 600)),
        "pause_s": random.choice((0, 40, LONG_PAUSE_S, LONG_PAUSE_S)),
        "secure_aggregation": {"running_sum": kind == "running sum"} if kind in MASKED else False,
    }
    if kind == "privacy":
        values["privacy"] = {"epsilon": 1, "unit": "client", "participations": random.randint(1, 3)}
    return Experiment.model_validate(values)


def _rounds(random, kind, owners, is_incremental):
    is_protected = kind in (*MASKED, "privacy")
    starts_early = kind == "early start"
    needs_all = "members" in kind or starts_early
    in_flight = owners if needs_all else random.choice((owners, owners, owners, owners - 1))
    floor = random.randint(2 if is_protected else 1, max(2, in_flight - 1))
    refills = not (is_protected or is_incremental or starts_early) and random.random() < 0.3
    min_updates = random.randint(1 if starts_early else 0, 2) if starts_early or random.random() < 0.7 else 0
    averages = not (is_protected or is_incremental or refills)
    converges = min_updates and kind not in WITH_VARIANTS
    return {
        "in_flight": in_flight,
        "floor": floor,
        "quorum": random.randint(floor, max(floor, in_flight - (2 if starts_early else random.randint(0, 1)))),
        "deadline_s": random.choice((10, 20)),
        "grace_factor": random.choice((0, 0, 1)),
        "max_staleness": random.choice((1 if starts_early else 0, 1, 2, ANY_STALENESS, ANY_STALENESS)),
        "min_updates": min_updates,
        "refill": "at_arrival" if refills else "at_close",
        "retries": random.randint(0, 2),
        "clients_per_task": random.randint(1, 2),
        "keep_latest": random.random() < (0.8 if kind == "running sum" else 0.4 * averages),
        "tolerance": 0.1 if converges and random.random() < 0.3 else None,
        "restart": starts_early,
    }


def _habits(random, sites, names, scale, latest):
    """latest: when a trouble begins at the latest, so that the run is not over by then."""
    habits = dict.fromkeys(sites, Habits())
    for name in random.choices(names, k=random.randint(1, 3 * scale)):
        site = random.choice(sites)
        habits[site] = replace(habits[site], **_habit(random, name, begin=random.randint(1, latest)))
    return habits


def _habit(random, name, begin):
    length = random.choice((5, 12, 30, 100))
    return {
        "slow": {"task_s": (1, 4, length, length)},
        "away": {"away": (begin, begin + length), "removed_at": inf},
        "dead": {"away": (begin, inf), "removed_at": begin + length if length < 100 else inf},
        "late": {"away": (0, length), "removed_at": inf},
        "refusing": {"refuses_from": begin},
        "pending": {"pending": (begin, begin + length)},
        "replaced": {"task_s": (4,), "away": (begin, begin + length)},
        "cold": {"cold": (begin - 1, begin + length)},
        "breaking": {"breaks": 0.4},
        "losing": {"loses": 0.4},
        "twice": {"repeats": 0.7},
        "failing": {"fails": 0.5},
        "faulty": {"faulty": 0.4},
    }[name]
