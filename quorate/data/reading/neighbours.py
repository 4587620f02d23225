"""The rule `neighbours` of the parameter `groups`: images that follow each other in number or in time form a group.

Images of different owners or domains are never neighbours. Blocks begin at 1, or at 0 if there is a file 0.
"""

import os
import re
from collections import Counter, defaultdict
from collections.abc import Sequence
from datetime import datetime, timedelta
from pathlib import Path
from typing import Annotated, Any, NamedTuple

from pydantic import BeforeValidator

from quorate.data.image_times import shot_of
from quorate.data.images import NO_DOMAIN, Images
from quorate.data.multimaps import lists_by_key
from quorate.data.reading.name_words import stem, words
from quorate.schemas.base import Frozen
from quorate.schemas.errors import DataError
from quorate.schemas.validation_errors import shorten

UNITS = {"s": ("second", 1), "min": ("minute", 60), "h": ("hour", 3600)}
"""The name and the seconds of each unit of a duration."""

MOSTLY_ALONE = 0.9
"""With more groups for each image than this, the rule has hardly tied any."""

SAMPLE = 40
"""Files that `has_numbers` and `has_times` look at."""

_VALUE = re.compile(rf"([0-9]{{1,9}}) ?({'|'.join(UNITS)})?")
_NUMBER = re.compile(r"(\d+)")


def _checked(value: Any) -> int | str:
    found = _VALUE.fullmatch(str(value).strip())
    if not found or int(found[1]) < (1 if found[2] else 2):
        cure = "write a whole number from 2, such as 20, or a duration such as 30s, 5min or 2h"
        raise ValueError(f"{shorten(str(value))!r} is no number of neighbours and no duration; {cure}")
    return f"{int(found[1])}{found[2]}" if found[2] else int(found[1])


class NeighbourRule(Frozen):
    """neighbours: how many running numbers form a block, or the longest pause within a visit, such as `5min`."""

    neighbours: Annotated[int | str, BeforeValidator(_checked)]

    def __str__(self) -> str:
        if isinstance(self.neighbours, int):
            return f"blocks of {self.neighbours:,} running numbers"
        count, unit = _duration(self.neighbours)
        return f"times at most {count:,} {UNITS[unit][0]}{'s' * (count > 1)} apart"


class _Numbered(NamedTuple):
    """An image with a running number. position: among the images."""

    position: int
    folder: str
    number: int


def has_numbers(paths: Sequence[Path]) -> bool:
    """Whether most names in a sample differ from another one only in their numbers."""
    shapes = Counter(_parts(path)[0] for path in _sample(paths))
    return 2 * sum(count for texts, count in shapes.items() if len(texts) > 1 and count > 1) > shapes.total()


def has_times(paths: Sequence[Path]) -> bool:
    """Whether most images in a sample have a time, and not all the same one."""
    shots = list(map(shot_of, _sample(paths)))
    times = [shot.time for shot in shots if shot]
    return 2 * len(times) > len(shots) and len(set(times)) > 1


def neighbour_keys(rule: NeighbourRule, images: Images, root: Path) -> tuple[list[str], tuple[str, ...]]:
    """The group of each image, and a warning if some have none. Raises DataError if none has one."""
    places = _places(images)
    if isinstance(rule.neighbours, int):
        keys, what = _blocks(images.paths, places, rule.neighbours, root), "a number in its name"
        cure = "if the images have times, write a duration such as `neighbours: 5min`"
    else:
        count, unit = _duration(rule.neighbours)
        keys = _visits(images.paths, places, timedelta(seconds=count * UNITS[unit][1]))
        what = "a time in its name (such as 20090421_004000) or in EXIF"
        cure = "if the names have running numbers, write a count such as `neighbours: 20`"
    if not any(keys):
        raise DataError(f"groups: none of the {len(keys):,} images has {what}", hint=cure)
    if len(set(keys)) > MOSTLY_ALONE * len(keys):
        return keys, (f"nearly no image has a neighbour by {rule}, so these groups keep little together",)
    if not (alone := keys.count("")):
        return keys, ()
    example = images.paths[keys.index("")]
    return keys, (f"an image needs {what} to have neighbours; {alone:,} of {len(keys):,} lack it, such as {example}",)


def _duration(text: str) -> tuple[int, str]:
    _, count, unit = _NUMBER.split(text)
    return int(count), unit


def _sample(paths: Sequence[Path]) -> Sequence[Path]:
    return paths[:: max(1, len(paths) // SAMPLE)]


def _places(images: Images) -> list[str]:
    """The owner and domain of each image, as the beginning of its group's name. The parts of a split are one place."""
    unnamed = {"", NO_DOMAIN, *images.splits}
    pairs = list(zip(images.clients or [""] * len(images), images.domains, strict=True))
    names = {
        (client, domain): [client, "" if domain in unnamed | {client} else domain] for client, domain in set(pairs)
    }
    return ["".join(f"{name}/" for name in names[pair] if name) for pair in pairs]


def _parts(path: Path) -> tuple[tuple[str, ...], tuple[int, ...]]:
    """The words around the numbers of a file's name, and the numbers."""
    parts = _NUMBER.split(stem(path.name))
    return tuple(map(words, parts[::2])), tuple(map(int, parts[1::2]))


def _blocks(paths: Sequence[Path], places: Sequence[str], size: int, root: Path) -> list[str]:
    """Blocks begin at fixed numbers, so a file that is added or deleted does not shift them."""
    keys = [""] * len(paths)
    for (place, before, after), series in _series(paths, places).items():
        for folder, own in _by_counter(series).items():
            first = min(1, *(image.number for image in own))
            start = f"{place}{words(os.path.relpath(folder, root))}/" if folder else place
            for image in own:
                low = image.number - (image.number - first) % size
                keys[image.position] = start + f"{before} {low}-{low + size - 1} {after}".strip()
    return keys


def _series(paths: Sequence[Path], places: Sequence[str]) -> dict[tuple[str, str, str], list[_Numbered]]:
    """The images of one place whose names have the same words before and after the running number.

    That is the last number which is not the same in all such names: 7 in `cam2_7_640x480`.
    """
    shapes = defaultdict(list)
    for position, (path, place) in enumerate(zip(paths, places, strict=True)):
        texts, numbers = _parts(path)
        if numbers:
            shapes[place, texts].append((position, os.path.dirname(path) or ".", numbers))
    series = defaultdict(list)
    for (place, texts), own in shapes.items():
        columns = zip(*(numbers for _, _, numbers in own), strict=True)
        running = max((i for i, column in enumerate(columns) if len(set(column)) > 1), default=len(texts) - 2)
        for position, folder, numbers in own:
            before = _spelled(texts[: running + 1], numbers[:running])
            after = _spelled(texts[running + 1 :], numbers[running + 1 :])
            series[place, before, after].append(_Numbered(position, folder, numbers[running]))
    return series


def _spelled(texts: Sequence[str], numbers: Sequence[int]) -> str:
    """The texts with the numbers between them."""
    return " ".join(" ".join(f"{text} {number}" for text, number in zip(texts, (*numbers, ""), strict=True)).split())


def _by_counter(series: Sequence[_Numbered]) -> dict[str, list[_Numbered]]:
    """The images of each folder that counts anew, and under the empty name those that one counter has numbered.

    A folder counts anew if most of its numbers occur in other folders too. Frames that were sorted into folders share
    few numbers.
    """
    used = {(image.folder, image.number) for image in series}
    folders_with, balance = Counter(number for _, number in used), Counter[str]()
    for folder, number in used:
        balance[folder] += 1 if folders_with[number] > 1 else -1
    return lists_by_key((image.folder if balance[image.folder] > 0 else "", image) for image in series)


def _visits(paths: Sequence[Path], places: Sequence[str], pause: timedelta) -> list[str]:
    """A visit is named by its camera and its first time."""
    shots = {position: shot for position, path in enumerate(paths) if (shot := shot_of(path))}
    counts = Counter((places[position], shot.camera) for position, shot in shots.items())
    cameras = defaultdict[str, list[tuple[datetime, int]]](list)
    for position, (time, camera) in shots.items():
        is_camera = camera and counts[places[position], camera] > 1  # else it may be a running number
        cameras[places[position] + (f"{camera}/" if is_camera else "")].append((time, position))
    keys = [""] * len(paths)
    for camera, own in cameras.items():
        start = last = min(own)[0]
        for time, position in sorted(own):
            start, last = time if time - last > pause else start, time
            keys[position] = f"{camera}{start}"
    return keys
