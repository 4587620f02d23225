"""What happens to the sites, and how long the run may take then."""

from dataclasses import dataclass
from typing import Literal

Trouble = Literal["healthy", "slow", "dies-in-training", "dies-at-scoring", "off", "slow-lines", "encodes", "left-out"]

DEATHS: tuple[Trouble, ...] = ("dies-in-training", "dies-at-scoring", "off")
"""`off` comes last, because the site is dead by then and needs no restart."""

SITES, SLOWER_BY, DIES_AFTER_VERSION, LINE_BITS_PER_S = 3, 6, 2, 10e6
GOAL_DEADLINES, LIMIT_DEADLINES = 2, 3
"""What a dead site may add to the healthy time, and after how much its run is cancelled."""


@dataclass(frozen=True)
class Case:
    """method: empty for that of `quorate init`. time_share, bytes_share: the goals, as shares of the other release.

    masked_sites: the number of sites, in a case that measures secure aggregation.
    is_synchronous: a baseline, whose rounds wait for all live sites. is_first: no site has cached features.
    """

    trouble: Trouble
    method: str = ""
    time_share: float | None = None
    bytes_share: float | None = None
    masked_sites: int = 0
    is_synchronous: bool = False
    is_first: bool = False

    @property
    def overrides(self) -> tuple[str, ...]:
        """The floor stays, so a synchronous round gives up a dead site instead of waiting for ever."""
        return (f"rounds.quorum={self.sites}",) if self.is_synchronous else ()

    @property
    def sites(self) -> int:
        return self.masked_sites or SITES

    @property
    def is_compared(self) -> bool:
        """Whether the other release runs too. With masks, a dead site could pause it for a week."""
        return not self.masked_sites or self.time_share is not None

    @property
    def name(self) -> str:
        masks = f"masked{self.masked_sites}" if self.masked_sites else ""
        ending = "synchronous" if self.is_synchronous else "first" if self.is_first else ""
        return "-".join(filter(None, (masks, self.method, self.trouble, ending)))

    @property
    def healthy(self) -> str:
        """The name of the case with the same method and no trouble."""
        return Case("healthy", self.method, masked_sites=self.masked_sites).name


CASES = {
    case.name: case
    for case in (
        Case("healthy", time_share=0.5, bytes_share=0.5),
        Case("slow", time_share=0.4),
        *(Case(death) for death in DEATHS),
        Case("healthy", "fedclip"),
        Case("slow", "fedclip", time_share=0.4),
        *(Case(death, "fedclip") for death in DEATHS),
        Case("slow", "fedclip", time_share=0.6, masked_sites=3),  # from here on, the key holder and masks stay
        Case("healthy", "fedclip", masked_sites=4),
        Case("slow", "fedclip", time_share=0.6, masked_sites=4),
        Case("slow", "fedclip", masked_sites=4, is_synchronous=True),
        Case("dies-in-training", "fedclip", masked_sites=4),
        Case("dies-in-training", "fedclip", masked_sites=4, is_synchronous=True),
        Case("healthy", masked_sites=4),
        Case("slow", masked_sites=4),
        Case("slow", masked_sites=4, is_synchronous=True),
        Case("dies-in-training", masked_sites=4),
        Case("dies-in-training", masked_sites=4, is_synchronous=True),
        Case("left-out", "fedclip", masked_sites=4),
        Case("encodes", "fedclip", masked_sites=4),
        Case("left-out", masked_sites=4),
        Case("encodes", masked_sites=4),
        Case("left-out", masked_sites=4, is_first=True),
        Case("encodes", masked_sites=4, is_first=True),
        Case("slow-lines", time_share=0.5),  # last, because its lines stay too
    )
}
