"""What happens to the sites, and the goals."""

from dataclasses import dataclass, replace
from typing import Literal

Trouble = Literal["healthy", "slow", "random", "encodes", "slow-line", "dies-in-training"]

SITES, SLOWER_BY, SLOW_CHANCE, DIES_AFTER_VERSION, LINE_BITS_PER_S = 4, 6, 0.25, 2, 2e6
DEFAULT_METHOD = "logistic"
BACKBONES = {"lora": "small"}
"""For the methods that would take hours on a CPU with the backbone of `quorate init`."""

SLOW_GOALS = {"fedclip": 0.6, "logistic": 0.7, "lora": 0.4}
"""With a slow site: the time to the final model, as a share of the synchronous one."""
HEALTHY_GOAL = 0.7
"""The time to the report, as a share of that of the other release."""


@dataclass(frozen=True)
class Case:
    """is_synchronous: a baseline, whose rounds wait for whole tasks of all live sites."""

    method: str
    trouble: Trouble
    is_synchronous: bool = False

    @property
    def overrides(self) -> tuple[str, ...]:
        """The floor stays, so a synchronous round gives up a dead site instead of waiting for ever."""
        return (f"rounds.quorum={SITES}",) if self.is_synchronous else ()

    @property
    def name(self) -> str:
        method = "" if self.method == DEFAULT_METHOD else f"{self.method}-"
        return f"masked{SITES}-{method}{self.trouble}" + ("-synchronous" if self.is_synchronous else "")

    @property
    def baseline(self) -> "Case":
        return replace(self, is_synchronous=True)


def _pair(method: str, trouble: Trouble) -> tuple[Case, Case]:
    return Case(method, trouble), Case(method, trouble).baseline


CASES = {
    case.name: case
    for case in (
        *_pair("lora", "slow"),
        Case("lora", "healthy"),
        *_pair("fedclip", "slow"),
        *_pair("logistic", "slow"),
        Case("fedclip", "healthy"),
        Case("logistic", "healthy"),
        *_pair("fedclip", "random"),
        *_pair("logistic", "random"),
        Case("fedclip", "dies-in-training"),
        *_pair("fedclip", "encodes"),
        *_pair("logistic", "encodes"),
        *_pair("fedclip", "slow-line"),
        *_pair("logistic", "slow-line"),
        *_pair("logistic", "dies-in-training"),
        Case("fedclip", "dies-in-training").baseline,
    )
}
"""In the order of measuring, with the most important first. After each death, a warm-up follows."""
