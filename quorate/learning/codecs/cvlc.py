"""Fed-CVLC: sends only the largest numbers of an update, in codes of variable length, within a budget of bits."""

import math
from itertools import accumulate
from typing import Any, Literal

import numpy as np
import torch
from numpy.typing import NDArray
from pydantic import Field

from quorate.compute.tensors import Tensors, check_dtypes
from quorate.learning.codecs._bits import bits, numbers
from quorate.schemas.base import Frozen, Plugin
from quorate.schemas.errors import CodecError

SHAPE, LENGTHS, COUNTS, RANGES, BITS = "shape/", "lengths", "counts", "ranges", "bits"
SHORTEST, LONGEST, FLOAT = 3, 16, 32  # bits of a code; a code of 32 bits is the float itself
LEAST, UNFILLED = 0.25, 4096
"""The smallest budget in bits per number, and how many bytes may be unused: a byte holds 32 numbers at most."""
GROUPS, HEAD = 64, 104  # the largest number of groups, and the bits of each for its code length, count and range

Plan = tuple[tuple[int, int], ...]  # (count, code length) of each group, the largest numbers first


class Cvlc(Plugin):
    """The largest numbers of an update, within `bits` bits per number of the model. Later updates send the rest.

    The numbers are ranked by magnitude and fill `groups` packets of equally many bits; each takes the bits of its code
    and of its position. For each upload the owner searches for the code length of each packet, which determines how
    many numbers are sent, such that the paper's bound on the error is smallest. The codes of a packet are equally
    spaced between its smallest and its largest number, and rounding is random, so that it is right on average. `length`
    sets one code length for all packets; 32 is top-k with float32.
    """

    when = (
        "Uploads are expensive, and a few numbers are much larger than the rest. `int8` is simpler, so start there. "
        "Try `quorate run stragglers --set codec=cvlc`."
    )
    costs = (
        "For each upload the owner searches for code lengths, which can take as long as training a small head. It "
        "keeps what was not sent as private state, which is as large as the model. If `bits` is too low, the accuracy "
        "suffers."
    )
    sends = "Up: `bits` bits per number of the model, and some hundred bytes. Down: the model, in float32."
    lossless = False
    paper = "Su et al., Fed-CVLC: Compressing FL Communications with Variable-Length Codes, INFOCOM 2024"
    deviations = (
        "it follows the first author's published code; the paper's notation and its closed form were not consulted",
        "each owner searches for each upload, on its own numbers; in that code one owner does for all, every 50 rounds",
        "neighbouring packets with the same code length keep separate ranges, at 13 bytes each",
        "small updates are sent unchanged if the codes would take more bytes",
    )

    class Params(Frozen):
        """bits: the budget of all packets together, per number of the model. groups: packets. length: null searches."""

        bits: float = Field(2.0, ge=LEAST, le=32)
        groups: int = Field(10, ge=1, le=GROUPS)
        length: Literal[4, 6, 8, 10, 12, 16, 32] | None = None

    params: Params

    def encode(self, tensors: Tensors, generator: torch.Generator) -> Tensors:
        """The packed tensors; small tensors unchanged. Raises CodecError for a number that is not finite.

        `shape/<name>`: int64, of each tensor. `lengths` uint8 (P,), `counts` int32 (P,) and `ranges` float32 (P, 2): of
        the P packets. `bits` uint8: the positions of all sent numbers, then their codes.
        """
        flat = np.concatenate([np.zeros(0, np.float32), *(tensors[k].numpy().ravel() for k in sorted(tensors))])
        if not np.isfinite(flat).all():
            raise CodecError("the update holds a number that is not finite")
        budget, groups = int(self.params.bits * len(flat)), self.params.groups
        rank = np.argsort(-np.abs(flat), kind="stable")
        pays = budget + HEAD * groups < FLOAT * len(flat)
        if not (packets := plan(flat[rank], budget, groups, self.params.length) if pays else ()):
            return dict(tensors)
        shapes = {SHAPE + k: torch.tensor(t.shape, dtype=torch.int64) for k, t in tensors.items()}
        return shapes | _pack_groups(flat, rank, packets, generator)

    def decode(self, packed: Tensors, most: int | None = None) -> Tensors:
        """Each tensor in float32, zero where nothing was sent. Raises CodecError for any other input."""
        if BITS not in packed or not any(k.startswith(SHAPE) for k in packed):
            return check_dtypes(packed, torch.float32)
        shapes, groups = _shapes(packed, most), _groups(packed)
        sizes = [math.prod(shape) for shape in shapes.values()]
        parts = torch.split(torch.from_numpy(_read(packed, groups, sum(sizes))), sizes)
        return {name: part.reshape(shape) for (name, shape), part in zip(shapes.items(), parts, strict=True)}


def plan(ranked: NDArray[np.float32], budget: int, groups: int, length: int | None = None) -> Plan:
    """The best plan found, by `objective`, of at most `budget` bits; counts ascend.

    ranked: the numbers by descending magnitude. length: the code length of all groups; None searches.
    """
    position = position_bits(len(ranked))
    groups = max(1, min(groups, budget // (LONGEST + position)))
    packet = budget // groups
    if length is not None:
        return filled((length,) * groups, packet, len(ranked))
    energy = [0.0, *accumulate((ranked.astype(np.float64) ** 2).tolist())]
    most = min(packet // (position + 2), len(ranked) // groups)
    sizes = np.unique(np.linspace(min(packet // (position + LONGEST), most), most, 40).astype(int)).tolist()
    starts = [[k] * groups for k in sizes if k > 0 and packet // k - position >= SHORTEST]
    tried = [(b,) * groups for b in range(SHORTEST, LONGEST + 1)]
    tried += [_optimised_lengths(energy, s, packet, position) for s in starts]
    plans = [filled(lengths, packet, len(ranked)) for lengths in dict.fromkeys(tried)]
    return min(plans, key=lambda p: objective(energy, p))


def position_bits(numbers: int) -> int:
    """The bits of a position among so many numbers."""
    return max(numbers - 1, 1).bit_length()


def filled(lengths: tuple[int, ...], packet: int, numbers: int) -> Plan:
    """The plan that fills each packet of `packet` bits with as many numbers as fit, until none are left."""
    counts, left = [], numbers
    for b in sorted(lengths, reverse=True):
        counts.append((min(packet // (b + position_bits(numbers)), left), b))
        left -= counts[-1][0]
    return tuple((k, b) for k, b in counts if k)


def objective(energy: list[float], plan: Plan) -> float:
    """The bound on a plan's squared error, relative to the squared norm; 0 if all numbers are 0.

    energy: the sum of the first 0, 1, ... squares by rank. The error of a group of k numbers with codes of b bits is
    k / (2 (2^b - 1)^2) times the sum of its squares.
    """
    error, start = 0.0, 0
    for k, b in plan:
        error, start = error + _error(energy, start, k, b), start + k
    return (error + energy[-1] - energy[start]) / energy[-1] if energy[-1] else 0.0


def _error(energy: list[float], start: int, count: int, length: int) -> float:
    return count / (2 * int(2**length - 1) ** 2) * (energy[start + count] - energy[start])


def _optimised_lengths(energy: list[float], counts: list[int], packet: int, position: int) -> tuple[int, ...]:
    """Code lengths after moving numbers between neighbouring packets until nothing improves."""
    for _ in range(20):
        before, start = list(counts), 0
        for p in range(len(counts) - 1):
            together = counts[p] + counts[p + 1]
            counts[p] = _best_count(energy, start, (counts[p], together), packet, position)
            counts[p + 1], start = together - counts[p], start + counts[p]
        if counts == before:
            break
    return tuple(_length(k, packet, position) for k in counts)


def _best_count(energy: list[float], start: int, now: tuple[int, int], packet: int, position: int) -> int:
    """How many of the numbers of two neighbouring packets the first one should have. now: (of the first, of both)."""
    first, both = now
    sizes = {first} | {packet // (position + b) for b in range(_length(first, packet, position), LONGEST + 1)}

    def error(x: int) -> float:
        lengths = _length(x, packet, position), _length(both - x, packet, position)
        return _error(energy, start, x, lengths[0]) + _error(energy, start + x, both - x, lengths[1])

    fit = (x for x in sorted(sizes) if 0 < x < both and _length(both - x, packet, position) >= SHORTEST)
    return min(fit, key=error)


def _length(count: int, packet: int, position: int) -> int:
    return min(packet // count - position, LONGEST)


def _pack_groups(flat: NDArray[np.float32], rank: NDArray[Any], plan: Plan, generator: torch.Generator) -> Tensors:
    """The groups of a plan as tensors, with the numbers of each group in the order of their positions."""
    positions, codes, ranges, start = [], [], [], 0
    for count, length in plan:
        where, start = np.sort(rank[start : start + count]), start + count
        low, high, drawn = _quantised(flat[where], length, generator)
        positions.append(bits(where, position_bits(len(flat))))
        codes.append(bits(drawn, length))
        ranges.append((low, high))
    return {
        LENGTHS: torch.tensor([b for _, b in plan], dtype=torch.uint8),
        COUNTS: torch.tensor([k for k, _ in plan], dtype=torch.int32),
        RANGES: torch.tensor(ranges, dtype=torch.float32),
        BITS: torch.from_numpy(np.packbits(np.concatenate([*positions, *codes]))),
    }


def _quantised(x: NDArray[np.float32], length: int, generator: torch.Generator) -> tuple[float, float, NDArray[Any]]:
    """(smallest, largest, codes): rounded up or down at random, so that the mean is x."""
    low, high = float(x.min()), float(x.max())
    if length == FLOAT:
        return low, high, x.view(np.uint32).astype(np.int64)
    drawn, levels = torch.rand(len(x), generator=generator, dtype=torch.float64).numpy(), 2**length - 1
    place = (x.astype(np.float64) - low) * (levels / (high - low)) if high > low else np.zeros(len(x))
    return low, high, np.minimum(np.floor(place + drawn), levels).astype(np.int64)


def _shapes(packed: Tensors, most: int | None) -> dict[str, list[int]]:
    """Shapes by name, sorted. Raises CodecError if they have more numbers than the bits allow, or than `most`."""
    shapes = {k.removeprefix(SHAPE): packed[k] for k in sorted(packed) if k.startswith(SHAPE)}
    if set(packed) != {SHAPE + k for k in shapes} | {LENGTHS, COUNTS, RANGES, BITS}:
        raise CodecError("there must be shapes, lengths, counts, ranges and bits, and nothing else")
    room = 8 * (packed[BITS].numel() + UNFILLED) / LEAST
    check_dtypes(shapes, torch.int64)
    if any(t.dim() != 1 or len(t) > 8 or bool((t < 0).any()) for t in shapes.values()):
        raise CodecError("a shape is not valid")
    listed: dict[str, list[int]] = {name: t.tolist() for name, t in shapes.items()}
    if sum(math.prod(max(n, 1) for n in shape) for shape in listed.values()) > room:
        raise CodecError("the shapes have more numbers than so few bits can encode")
    if most is not None and sum(map(math.prod, listed.values())) > most:
        raise CodecError(f"the shapes have more than {most} numbers")
    return listed


def _groups(packed: Tensors) -> Plan:
    """(count, code length) of each group. Raises CodecError."""
    for name, dtype in {LENGTHS: torch.uint8, COUNTS: torch.int32, RANGES: torch.float32, BITS: torch.uint8}.items():
        check_dtypes({name: packed[name]}, dtype)
    lengths, counts, ranges = (packed[k] for k in (LENGTHS, COUNTS, RANGES))
    if lengths.dim() != 1 or counts.shape != lengths.shape or ranges.shape != (min(len(lengths), GROUPS), 2):
        raise CodecError(f"lengths, counts and ranges must have the same number of groups, at most {GROUPS}")
    known = (lengths >= SHORTEST) & (lengths <= LONGEST) | (lengths == FLOAT)
    if not bool((known & (counts >= 0) & ranges.isfinite().all(1) & (ranges[:, 0] <= ranges[:, 1])).all()):
        raise CodecError("a group has an impossible count, code length or range")
    return tuple(zip(counts.tolist(), lengths.tolist(), strict=True))


def _read(packed: Tensors, groups: Plan, size: int) -> NDArray[np.float32]:
    """The flat vector. Raises CodecError for missing or surplus bits, and for invalid or repeated positions."""
    sent, width = sum(k for k, _ in groups), position_bits(size)
    if sent > size or packed[BITS].shape != (-(-sum(k * (b + width) for k, b in groups) // 8),):
        raise CodecError("there are more values than the shapes have numbers, or a wrong number of bits")
    stream, at = np.unpackbits(packed[BITS].numpy()), sent * width
    where, values, flat = numbers(stream[:at], width), [np.zeros(0, np.float32)], np.zeros(size, np.float32)
    for (count, length), (low, high) in zip(groups, packed[RANGES].tolist(), strict=True):
        codes, at = numbers(stream[at : at + count * length], length), at + count * length
        scaled = (low + codes * ((high - low) / (2**length - 1))).astype(np.float32)
        values.append(codes.astype(np.uint32).view(np.float32) if length == FLOAT else scaled)
    if bool((where >= size).any()) or np.bincount(where, minlength=1).max() > 1:
        raise CodecError("a position is out of range or repeated")
    flat[where] = np.concatenate(values)
    return flat
