"""What happens to the sites, and how long the run may take then."""

from dataclasses import dataclass
from typing import Literal

Trouble = Literal["healthy", "slow", "dies-in-training", "dies-at-scoring", "off", "slow-lines"]

DEATHS: tuple[Trouble, ...] = ("dies-in-training", "dies-at-scoring", "off")
"""`off` comes last, because the site is dead by then and needs no restart."""

SITES, SLOWER_BY, DIES_AFTER_VERSION, LINE_BITS_PER_S = 3, 6, 2, 10e6
GOAL_DEADLINES, LIMIT_DEADLINES = 2, 3
"""What a dead site may add to the healthy time, and after how much its run is cancelled."""


@dataclass(frozen=True)
class Case:
    """method: empty for that of `quorate init`. time_share, bytes_share: the goals, as shares of the other release."""

    trouble: Trouble
    method: str = ""
    time_share: float | None = None
    bytes_share: float | None = None

    @property
    def name(self) -> str:
        return f"{self.method}-{self.trouble}" if self.method else self.trouble

    @property
    def healthy(self) -> str:
        """The name of the case with the same method and no trouble."""
        return Case("healthy", self.method).name


CASES = {
    case.name: case
    for case in (
        Case("healthy", time_share=0.5, bytes_share=0.5),
        Case("slow", time_share=0.4),
        *(Case(death) for death in DEATHS),
        Case("healthy", "fedclip"),
        Case("slow", "fedclip", time_share=0.4),
        *(Case(death, "fedclip") for death in DEATHS),
        Case("slow-lines", time_share=0.5),  # last, because its key holder, masks and lines stay
    )
}
