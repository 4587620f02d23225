"""Utility: clients with high loss and fast answers are asked more often, besides some that were never asked."""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import astuple, dataclass
from math import log, sqrt
from random import Random
from statistics import fmean
from typing import Annotated, Any

from pydantic import Field, NonNegativeFloat, PositiveInt

from quorate.learning.orchestrator_plugins import Selector
from quorate.learning.unused_params import unused
from quorate.orchestrator.selectors._weighted_draw import draw
from quorate.schemas.base import Frozen
from quorate.schemas.experiment import Experiment
from quorate.schemas.run_records import Accepted

Share = Annotated[float, Field(ge=0, le=1)]
HIGHEST = 1e12
"""The largest utility: the sum of two losses of 1e308 would be infinite, which a commit cannot store."""


@dataclass
class Known:
    """What is known of one client.

    asked: how often it was asked. utility: images x loss of its last counted update, or None. seconds: the duration of
    that answer. last: the version that counted it. For a client that never counted, seconds is the longest time that a
    version waited for it, and last is the last such version.
    """

    asked: int = 0
    utility: float | None = None
    seconds: float | None = None
    last: int = 0


class Oort(Selector):
    """Asks some free owners that were never asked, and those whose loss, number of images and speed are best.

    Score of owner i at version R: (min(U_i, cap) / cap + sqrt(0.1 ln R / L_i)) * min(1, (T / t_i)^penalty).

    - U_i: number of images times loss of its last update. An owner that reports no loss is scored by images alone.
    - cap: the `clip` quantile of all U.
    - t_i: seconds from asking to answer, measured on real workers, so the choice of owners depends on them.
    - T: the `prefer` quantile of all t.
    - L_i: the version in which the owner last counted.

    With `refill: at_close` the slowest owner delays the round. With `at_arrival` no owner delays others, so
    `penalty: 0` avoids a needless disadvantage for slow ones. Owners that were never asked are drawn by number of
    images. An owner that was asked but never counted gets the mean utility, and the time waited for it as its speed.
    Slow owners, and those whose first answer was lost, are asked less often, some hardly ever: the ledger shows which.
    An owner that lies about its loss or images is asked more often. Two limits help: the highest utility is cut to the
    next one, and owners asked more than `most` times come last.
    """

    when = (
        "Rounds wait for slow owners whose classes others have too. Set `weight: uniform`, because it already favours "
        "large owners. Try `quorate run stragglers --set selector=oort --set rounds.in_flight=8`."
    )
    costs = (
        "Four numbers per owner in every commit. Owners that are slow or have a low loss are asked less often, some "
        "hardly ever, so the model fits them less."
    )
    sends = "Nothing more: the orchestrator reads the loss from the metrics that owners send anyway."

    paper = "Lai et al., Oort: Efficient Federated Learning via Guided Participant Selection, OSDI 2021"
    deviations = (
        "`decay` is 0.98 and `clip` 0.95, as in an earlier version of the authors' code; that of October 2021 has 0.95 "
        "and 0.98. The other defaults are from the later version, except `most`",
        "T rises after a window in which the utility did not rise; the authors' code raises it if the utility changed "
        "by at most 10 %, and lowers it after a change of 500 % or more",
        "`most` is 10; in the authors' code no owner has to wait",
        "the loss is the mean of the last epoch, not the root mean square of the first, and U is divided by cap",
        "owners that were never asked are drawn by number of images, because their speed is unknown",
        "the highest utility is always cut to the next one, so that a single lying owner gains little",
    )

    class Params(Frozen):
        """explore: the initial share of owners never asked before. decay: its factor per version. least: its minimum.

        penalty: the exponent that penalises slow owners; 0 ignores speed. prefer: the quantile of answer times above
        which an owner is slow. pace: added to `prefer` after a window in which utility did not rise. window: versions
        per window. clip: the quantile at which utilities are capped. cut: owners below this share of the last needed
        score are not drawn. most: owners asked more often than this come last. barred: the largest share of such
        owners.
        """

        explore: Share = 0.9
        decay: Share = 0.98
        least: Share = 0.2
        penalty: NonNegativeFloat = 2.0
        prefer: Share = 0.1
        pace: Share = 0.05
        window: PositiveInt = 20
        clip: Share = 0.95
        cut: Share = 0.7
        most: PositiveInt | None = 10
        barred: Share = 0.3

    def __init__(self, params: Params) -> None:
        self.params = params
        self.sizes: Mapping[str, int] = {}
        self.known: dict[str, Known] = {}
        self.versions, self.prefer, self.gained = 0, params.prefer, (0.0, 0.0)

    def param_warnings(self, experiment: Experiment) -> Iterator[str]:
        """Of the parts that are switched off, or that the run is too short for."""
        p = self.params
        if not p.penalty:
            yield from unused(p, "prefer", "pace", "window", because="penalty is 0")
        elif not p.pace:
            yield from unused(p, "window", because="pace is 0")
        elif experiment.rounds.versions <= 2 * p.window:
            yield from unused(p, "pace", "window", because="the run ends within two windows (lower window)")
        if p.explore <= p.least:
            yield from unused(p, "decay", because="explore is not above least")
        if p.most is None:
            yield from unused(p, "barred", because="most is null")
        elif not p.barred:
            yield from unused(p, "most", because="barred is 0")

    def owner_count_warnings(self, owners: int, in_flight: int) -> Iterator[str]:
        """Of a run that leaves no choice."""
        if in_flight >= owners > 1:
            yield f"selector oort has no effect, because every owner is asked (set rounds.in_flight below {owners})"

    def meet(self, sizes: Mapping[str, int]) -> None:
        """Keep the numbers of images, and add new clients."""
        self.sizes = sizes
        self.known = {c: self.known.get(c, Known()) for c in sizes}

    def pick(self, free: Sequence[str], budget: int, random: Random) -> list[str]:
        """`budget` of the free clients, or all of them."""
        barred = self.barred()
        names, count = [c for c in sorted(free) if c not in barred], min(budget, len(free))
        tried, new = [c for c in names if self._of(c).asked], [c for c in names if not self._of(c).asked]
        share = max(self.params.least, self.params.explore * self.params.decay**self.versions)
        exploring = min(len(new), int(share * count + random.random()))
        exploiting = min(len(tried), count - exploring)
        exploring = min(len(new), count - exploiting)
        picked = self._exploit(tried, exploiting, random)
        picked += draw(new, [self.sizes.get(c, 1) for c in new], exploring, random)
        return picked + random.sample(sorted(set(free) & barred), count - len(picked))

    def barred(self) -> set[str]:
        """Clients that were asked so often that others come first."""
        most, share = self.params.most, self.params.barred
        over = [c for c, k in self.known.items() if most is not None and k.asked > most]
        return set(sorted(over, key=lambda c: (-self.known[c].asked, c))[: int(share * len(self.known))])

    def scores(self, clients: Sequence[str]) -> dict[str, float]:
        """The score of each of these clients, which have all been asked before."""
        utilities = sorted(k.utility for k in self.known.values() if k.utility is not None)
        rank = min(int(self.params.clip * len(utilities)), max(0, len(utilities) - 2))
        cap, preferred = utilities[rank] if utilities else 0.0, self._preferred()
        typical, scores = fmean(utilities or [0.0]), {}
        for client in clients:
            known = self._of(client)
            utility = min(typical if known.utility is None else known.utility, cap) / cap if cap else 1.0
            bonus = sqrt(0.1 * log(self.versions + 1) / max(1, known.last))
            scores[client] = (utility + bonus) * self._slow(known, preferred)
        return scores

    def _exploit(self, tried: list[str], count: int, random: Random) -> list[str]:
        scores = self.scores(tried)
        floor = self.params.cut * sorted(scores.values(), reverse=True)[count - 1] if count else 0.0
        names = [c for c in tried if scores[c] >= floor]
        return draw(names, [scores[c] for c in names], count, random)

    def _preferred(self) -> float:
        """T; infinity while no client's seconds are known."""
        seconds = sorted(k.seconds for k in self.known.values() if k.seconds is not None)
        return seconds[min(int(self.prefer * len(seconds)), len(seconds) - 1)] if seconds else float("inf")

    def _slow(self, known: Known, preferred: float) -> float:
        if known.seconds is None or known.seconds <= preferred:
            return 1.0
        return float((preferred / known.seconds) ** self.params.penalty)

    def _of(self, client: str) -> Known:
        return self.known.get(client, Known())

    def learn(self, counted: Sequence[Accepted], silent: Mapping[str, float], asked: Mapping[str, int]) -> None:
        """Update what is known of the clients after a version."""
        self.versions += 1
        for client in sorted(set(asked) & set(self.known)):
            self.known[client].asked = asked[client]
        for a in counted:
            if known := self.known.get(a.client):
                known.utility = min(HIGHEST, self.sizes[a.client] * (1.0 if a.loss is None else a.loss))
                known.seconds, known.last = a.seconds, self.versions
        for client, seconds in silent.items():
            if (known := self.known.get(client)) and known.utility is None:
                known.seconds, known.last = max(seconds, known.seconds or 0.0), self.versions
        self._keep_pace(sum(self._of(a.client).utility or 0.0 for a in counted))

    def _keep_pace(self, gained: float) -> None:
        before, now = self.gained[0], self.gained[1] + gained
        if self.versions % self.params.window:
            self.gained = (before, now)
            return
        if self.versions > self.params.window and now <= before:
            self.prefer = min(1.0, self.prefer + self.params.pace)
        self.gained = (now, 0.0)

    def dump(self) -> dict[str, Any]:
        """What is known of each client, the number of versions so far, and the state of the pace."""
        clients = {c: list(astuple(k)) for c, k in sorted(self.known.items())}
        return {"clients": clients, "versions": self.versions, "prefer": self.prefer, "gained": list(self.gained)}

    def load(self, state: Mapping[str, Any]) -> None:
        """Restore a dumped state; it is empty at the start of a run."""
        self.known = {str(c): Known(*line) for c, line in state.get("clients", {}).items()}
        self.versions = int(state.get("versions", 0))
        self.prefer = float(state.get("prefer", self.params.prefer))
        before, now = state.get("gained", (0.0, 0.0))
        self.gained = (float(before), float(now))
