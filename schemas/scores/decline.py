"""The finding that training has made a model clearly worse. The name of its run then no longer stands for it."""

from pydantic import Field

from quorate.schemas.base import Frozen

SMALLEST = 0.05
"""A smaller loss never counts, however many images show it."""


class Decline(Frozen):
    """The headline of a model beside that of its start, on the same test images. Shares are 0 to 1."""

    before: float = Field(description="of zero-shot, or of version 0 after `start_from`")
    after: float = Field(description="of the trained model")
    margin: float = Field(description="the loss that chance explains")
    words: str = Field(description="the same for people, such as `92.0 to 60.0 %`")

    @property
    def is_clear(self) -> bool:
        """Whether the loss is beyond chance, and large enough to matter."""
        return self.before - self.after > max(SMALLEST, self.margin)

    def note(self, run: str, version: int) -> str:
        """Return a sentence for a list of runs."""
        return f"training made the model clearly worse ({self}), so commands take it only as {run}@{version}"

    def __str__(self) -> str:
        """Return its words."""
        return self.words
