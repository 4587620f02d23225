"""Which images a run had, as far as its events tell: their numbers, and in a simulation also digests.

Sites send no digests, and a stored run may have none.
"""

from collections.abc import Iterable
from dataclasses import dataclass
from typing import Self

from quorate.schemas.base import digest
from quorate.schemas.experiment import Experiment
from quorate.schemas.from_events.totals import Totals
from quorate.schemas.messages import Split
from quorate.schemas.splits import KEY_LENGTH, SplitRecord

DEAL_OUT_ALL = ("by_domain", "dirichlet", "iid", "quantity", "shards")
"""Partitions that give every image to a client. With others the seed may change the number of images."""

UNLEARNED = ("test", "free")
"""The uses of test images and of held-out ones."""


def digests(record: SplitRecord | None) -> dict[str, str]:
    """The digests of the event `described`. That of `images` is the same for every seed."""
    if record is None:
        return {}
    tested = [text for use, text in record.keys.items() if use in UNLEARNED]
    tested += () if record.keys.get("test") else record.folds
    texts = {"images": [*record.keys.values()], "test_images": tested}
    if unowned := record.central_test or record.keys.get("free"):
        texts["held_out_images"] = [unowned]
    pictures = _keys([record.pictures])
    return {name: digest("".join(sorted(_keys(own) - pictures)).encode())[:16] for name, own in texts.items()}


def _keys(texts: Iterable[str]) -> set[str]:
    return {text[i : i + KEY_LENGTH] for text in texts for i in range(0, len(text), KEY_LENGTH)}


@dataclass(frozen=True)
class ImageSet:
    """The images of a run. A digest is empty if it is unknown.

    count, test_count: of its clients. testable_count: those of them that any seed could draw for the test.
    """

    seed: int
    count: int
    test_count: int
    testable_count: int
    count_depends_on_seed: bool
    digest: str
    test_digest: str
    held_out_digest: str

    @classmethod
    def of(cls, experiment: Experiment, totals: Totals) -> Self:
        """Sites that joined late count too."""
        splits = [Split.model_validate(parts) for parts in totals.evaluations.clients.values()]
        partition = experiment.data.partition if experiment.data else None
        return cls(
            seed=experiment.seed,
            count=sum(split.images for split in splits),
            test_count=sum(split.tested for split in splits),
            testable_count=sum(split.images - split.chosen for split in splits),
            count_depends_on_seed=partition is not None and partition.name not in DEAL_OUT_ALL,
            digest=totals.described.images,
            test_digest=totals.described.test_images,
            held_out_digest=totals.described.held_out_images,
        )

    def has_other_data(self, other: Self) -> bool:
        """Whether the runs are known to have had different images, however they split them."""
        # The counts lack the chosen images that stay out of training, and the seed decides how many these are.
        has_same_digest = bool(self.digest) and self.digest == other.digest
        depends_on_seed = self.count_depends_on_seed or other.count_depends_on_seed or has_same_digest
        may_vary = self.seed != other.seed and depends_on_seed
        return _differ(self.digest, other.digest) or (self.count != other.count and not may_vary)

    def has_other_test(self, other: Self) -> bool:
        """Whether the test images differ. Without digests, other data count as other test images."""
        if self.test_count != other.test_count:
            return True
        if self.test_digest and other.test_digest:
            return self.test_digest != other.test_digest
        return self.has_other_data(other)

    def has_same_held_out(self, other: Self) -> bool:
        """Whether the runs are known to have had the same images besides those of their clients."""
        if self.held_out_digest and other.held_out_digest:
            return self.held_out_digest == other.held_out_digest
        return not self.has_other_data(other)


def _differ(one: str, other: str) -> bool:
    return bool(one and other) and one != other
