"""The random order of an archive, and the batches that take a fifth of their images from it. It knows no file.

The images that test must not depend on the model. So the order never passes over an image because the model has chosen
it, or its patient: that would leave only the easy ones. An image that has an answer already becomes a random one when
its turn comes, and is not shown again. A batch for the test takes all its images from that order, by the same rule.
"""

import hashlib
import unicodedata
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass

import numpy as np
import numpy.typing as npt

from quorate.data.images import Indices

OPEN, ACTIVE, RANDOM, TEST, EARLIER, UNUSABLE = range(6)
"""The status of an image. A skipped one has that of an answer. EARLIER: it had a label before the order was drawn."""

ONE_IN = 5
"""One in so many answers is for a random image."""

Statuses = npt.NDArray[np.int8]
Mask = npt.NDArray[np.bool_]

Choose = Callable[[Mask, int, list[int]], Sequence[int]]
"""From the candidates, a count, and the random images of the batch, to at most so many of the candidates."""


@dataclass(frozen=True)
class Plan:
    """A batch. images: those to ask for, in this order. turns: the next ones of the random order, asked for or not.

    test: how many images were wanted for the test; 0 in any other batch.
    """

    images: tuple[int, ...] = ()
    turns: tuple[int, ...] = ()
    test: int = 0


class RandomOrder:
    """All patients in a random order, with one random image each. Further rounds take their other images.

    It follows from hashes of the names, so neither labels nor new files change which of two patients comes first.
    names: of the images. patients: that of each image; an image without one counts as a patient.
    groups: a number from 0 for each image, which the images of a patient share.
    """

    def __init__(self, names: Sequence[str], patients: Sequence[str], seed: int = 0) -> None:
        units = [f"patient {own}" if own else f"image {name}" for name, own in zip(names, patients, strict=True)]
        self.groups: Indices = np.unique(_hashes(units, seed), return_inverse=True)[1].astype(np.int64)
        self._by_patient = np.lexsort((_hashes(names, seed), self.groups))

    def upcoming(self, status: Statuses) -> Indices:
        """Return the images whose turn is still to come, in their order."""
        waiting = self._by_patient[np.isin(status[self._by_patient], (OPEN, ACTIVE))]
        groups = self.groups[waiting]
        turns_had = np.bincount(self.groups[np.isin(status, (RANDOM, TEST))], minlength=len(status))
        rounds = turns_had[groups] + np.arange(len(waiting)) - np.searchsorted(groups, groups)
        return waiting[np.argsort(rounds, kind="stable")]

    def of_test_patients(self, status: Statuses) -> Mask:
        """Return the images that no model may learn from, because their patient has one for the test."""
        return np.isin(self.groups, self.groups[status == TEST])

    def upcoming_tests(self, status: Statuses) -> Indices:
        """As `upcoming`, but the test ends at half of the patients, and then takes further images of these."""
        turns = self.upcoming(status)
        patients = list(dict.fromkeys(np.concatenate([self.groups[status == TEST], self.groups[turns]]).tolist()))
        half = (int(self.groups.max()) + 1) // 2
        return turns[np.isin(self.groups[turns], patients[:half])]


def batch_for_test(order: RandomOrder, status: Statuses, count: int) -> Plan:
    """Return a batch of the next `count` open images of the random order, or of all that the test may take."""
    turns = order.upcoming_tests(status)
    asked = np.flatnonzero(status[turns] == OPEN)[:count]
    end = asked[-1] + 1 if len(asked) else 0
    return Plan(tuple(turns[asked].tolist()), tuple(turns[:end].tolist()), count)


def next_batch(order: RandomOrder, status: Statuses, size: int, choose: Choose, seed: int) -> Plan:
    """Return a batch of `size` open images, or of all that are left."""
    size = min(size, int((status == OPEN).sum()))
    turns: list[int] = order.upcoming(status)[: turns_due(status, size)].tolist()
    drawn = [image for image in turns if status[image] == OPEN]
    candidates = status == OPEN
    candidates[drawn] = False
    chosen = choose(candidates, size - len(drawn), drawn) if size > len(drawn) else ()
    return Plan(_mixed(drawn, chosen, seed), tuple(turns))


def turns_due(status: Statuses, size: int) -> int:
    """Return how many turns the next batch needs, so that a fifth of all answers are random.

    That also holds for small batches, and after one that was broken off. A batch makes up for at most one other.
    """
    random = int((status == RANDOM).sum())
    answers = random + int((status == ACTIVE).sum())
    return max(0, min((answers + size) // ONE_IN - random, 2 * -(-size // ONE_IN), size))


def _mixed(drawn: Sequence[int], chosen: Sequence[int], seed: int) -> tuple[int, ...]:
    """The drawn images keep their order, so that a user who stops has answered the first ones."""
    generator = np.random.default_rng(seed)
    is_drawn = generator.permutation(len(drawn) + len(chosen)) < len(drawn)
    images = np.zeros(len(is_drawn), np.int64)
    images[is_drawn] = drawn
    images[~is_drawn] = generator.permutation(np.asarray(chosen, np.int64))
    return tuple(images.tolist())


def _hashes(texts: Iterable[str], seed: int) -> npt.NDArray[np.uint64]:
    """A Mac may spell a name in another Unicode form, which must not change the order."""
    keys = (f"{seed} {unicodedata.normalize('NFC', text)}".encode(errors="backslashreplace") for text in texts)
    return np.frombuffer(b"".join(hashlib.sha256(key).digest()[:8] for key in keys), ">u8").astype(np.uint64)
