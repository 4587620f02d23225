"""What happens to the sites, and the goals."""

from dataclasses import dataclass, replace
from typing import Literal

Trouble = Literal["healthy", "slow", "random", "encodes", "slow-line", "dies-in-training", "first-run"]
Protection = Literal["masked", "noise", "none"]

SITES, SLOWER_BY, SLOW_CHANCE, DIES_AFTER_VERSION, LINE_BITS_PER_S = 4, 6, 0.25, 2, 2e6
METHODS = ("fedclip", "logistic", "lora")
BACKBONES = {"lora": "small"}
"""For the methods that would take hours on a CPU with the backbone of `quorate init`."""

SYNCHRONOUS_GOALS = {("fedclip", "slow"): 0.6, ("lora", "slow"): 0.4, ("fedclip", "random"): 0.9}
"""The time to the final model, as a share of the synchronous one."""
RELEASE_GOALS = {"healthy": 0.75, "first-run": 1.0}
"""The same, as a share of that of the other release. Only these cases are measured beside it."""
IDLE_GOAL = 0.1
"""In a first run, the share of the time from its list to its last feature for which a site may be idle."""


@dataclass(frozen=True)
class Case:
    """is_synchronous: a baseline, whose rounds wait for whole tasks of all live sites.

    protection: of the updates. Without masks, it is the level of the sites.
    """

    method: str
    trouble: Trouble
    is_synchronous: bool = False
    protection: Protection = "masked"

    @property
    def overrides(self) -> tuple[str, ...]:
        """The floor stays, so a synchronous round gives up a dead site instead of waiting for ever."""
        return (f"rounds.quorum={SITES}",) if self.is_synchronous else ()

    @property
    def name(self) -> str:
        rounds = "-synchronous" * self.is_synchronous
        return f"{self.protection}{SITES}-{self.method}-{self.trouble}{rounds}"

    @property
    def baseline(self) -> "Case":
        return replace(self, is_synchronous=True)


def _pair(method: str, trouble: Trouble) -> tuple[Case, Case]:
    return Case(method, trouble), Case(method, trouble).baseline


FIRST_RUN = Case("fedclip", "first-run")
CASES = {
    case.name: case
    for case in (
        *_pair("fedclip", "slow"),
        Case("fedclip", "healthy"),
        Case("fedclip", "dies-in-training"),
        *_pair("fedclip", "random"),
        Case("logistic", "healthy"),
        Case("logistic", "slow"),
        *_pair("lora", "slow"),
        Case("lora", "healthy"),
        *_pair("fedclip", "encodes"),
        *_pair("fedclip", "slow-line"),
        Case("fedclip", "dies-in-training").baseline,
        FIRST_RUN,
    )
}
"""In the order of measuring, with the most important first. A warm-up follows each death.

Masked `logistic` waits for every site, so it needs no baseline, and a death only pauses it.
"""
