"""The line that says how many images this process has encoded, of how many, and how long the rest takes."""

from quorate.data.encoding.encoding_progress import EncodingRate, Step
from quorate.infra.terminal.formatting import duration
from quorate.old_paths import keep_released_names
from quorate.schemas.events import DescribedEvent
from quorate.schemas.messages import Split


class EncodingCount:
    """A cache may hold some of the remaining images, so the time left is an upper estimate.

    has_captions: each image counts again for its captions.
    """

    def __init__(self, *, has_captions: bool = False) -> None:
        self._what, self._passes = ("images and captions", 2) if has_captions else ("images", 1)
        self._total, self._done, self._rate = 0, 0, EncodingRate()

    def expect(self, described: DescribedEvent) -> None:
        """Learn how many images the clients have."""
        self._total += self._passes * sum(Split.model_validate(split).images for split in described.clients.values())

    def after_step(self, step: Step) -> str:
        """The line after some more images."""
        self._rate.add(step)
        self._done += step.cached + step.encoded
        self._total = max(self._total, self._done + step.left)  # held-out images are not announced
        line, left = f"encoding {self._what}: {self._done:,} of {self._total:,}", self._total - self._done
        per_second = self._rate.per_second
        return f"{line}, up to {duration(left / per_second)} left" if left and per_second else line


keep_released_names(__name__)
