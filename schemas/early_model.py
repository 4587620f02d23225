"""What a model lacks that was made before all sites were ready. Reports and adapter files say it in the same words."""

from pydantic import Field

from quorate.schemas.base import Frozen, Name
from quorate.schemas.names import first_names

MOST_NAMED = 5
OPENING, GOES_ON = "this early model ", "; a final model will follow"
"""How the note on an early model begins, and how it ends while the run goes on."""


class EarlyModel(Frozen):
    """A model that was made before all sites were ready."""

    lacks: tuple[Name, ...] = Field(description="the sites that it has not learned from")
    uses_half: bool = Field(description="it has learned from only half of each owner's images")
    run_goes_on: bool = Field(description="a final model was still to follow when this was written")

    def __str__(self) -> str:
        gaps = [f"lacks {first_names(self.lacks, MOST_NAMED)}"] if self.lacks else []
        gaps += ["has learned from only half of the ready sites' images"] if self.uses_half else []
        return f"{OPENING}{' and '.join(gaps)}{GOES_ON if self.run_goes_on else ''}"
