"""Images with several labels or with captions. A data set lists such an image once for each of its texts."""

import ast
from collections import Counter, defaultdict
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path

import numpy as np

from quorate.schemas.errors import DataError
from quorate.schemas.objective import Objective
from quorate.schemas.validation_errors import shorten
from quorate.workers.data.images import (
    NO_CLASS,
    Images,
    ListedImage,
    OnUnreadable,
    build_images,
    check_files,
    spellings,
)

SEPARATORS = "|;,\n"
FLAGS = {"1": True, "1.0": True, "true": True, "yes": True, "0": False, "0.0": False, "false": False, "no": False}

MAX_CAPTION = 10_000
"""Characters. CLIP reads about 300."""


def split_labels(cell: str, separator: str | None, at: str) -> list[str]:
    """The labels in `cat|dog` or `['cat', 'dog']`. separator None: one of SEPARATORS. Raises DataError."""
    if separator is None and cell.startswith("["):
        if (names := parse_list(cell)) is None:
            raise DataError(f"{at}labels {shorten(cell)!r} is not a list", hint="write ['cat', 'dog'], or cat|dog")
        return without_vector(names, at)
    if separator is None and cell[:1] + cell[-1:] in ("()", "{}"):
        raise DataError(f"{at}labels {shorten(cell)!r} is a tuple or a set", hint="write ['cat', 'dog'], or cat|dog")
    found = [separator] if separator else [s for s in SEPARATORS if s in cell] or [SEPARATORS[0]]
    if len(found) > 1:
        message = f"{at}labels {shorten(cell)!r} has both {found[0]!r} and {found[1]!r}"
        raise DataError(message, hint="say which one separates labels: data.params.separator")
    return without_vector([name for part in cell.split(found[0]) if (name := part.strip())], at)


def without_vector(names: list[str], at: str) -> list[str]:
    """The labels. Raises DataError for a multi-hot vector, which would be read as the classes `0` and `1`."""
    if len(names) > len(set(names)) and all(name.lower() in FLAGS for name in names):
        raise DataError(f"{at}the labels are a vector of 0 and 1", hint="list the names of the image's labels")
    return names


def parse_list(cell: str) -> list[str] | None:
    """The items of a list of texts or whole numbers, as Python or JSON write it; None for anything else."""
    if not cell.startswith("[") or "' '" in " ".join(cell.split()):  # Python would join numpy's ['a' 'b'] into 'ab'
        return None
    try:
        items = ast.literal_eval(cell)
        if isinstance(items, list) and all(type(item) in (str, int) for item in items):
            # JSON writes an emoji as two surrogates.
            return [str(item).encode("utf-16", "surrogatepass").decode("utf-16").strip() for item in items]
    except (ValueError, TypeError, SyntaxError, MemoryError, RecursionError):
        pass
    return None


def parse_flag(cell: str, column: str, at: str) -> bool:
    """Whether a cell in the column of a class says that the image has it. Raises DataError."""
    if cell.lower() not in FLAGS:
        raise DataError(f"{at}{column} is {shorten(cell)!r}", hint="write 1 if the image has this label, or else 0")
    return FLAGS[cell.lower()]


def parse_caption(text: str, at: str) -> str:
    """A caption on one line. Raises DataError, which does not quote it."""
    if len(text) > MAX_CAPTION:
        raise DataError(f"{at}the caption has {len(text):,} characters", hint=f"shorten it to {MAX_CAPTION:,} or fewer")
    return " ".join(text.split())


def build_with_texts(
    listed: Sequence[ListedImage], objective: Objective, source: Path, on_unreadable: OnUnreadable
) -> Images:
    """The Images, each file once, sorted by domain and path. listed: with one text as `label`, or an empty one.

    Raises DataError, also if the rows of a file disagree about its domain, owner or split.
    """
    first, own = dict[Path, ListedImage](), defaultdict[Path, set[str]](set)
    for image in listed:
        known = first.setdefault(image.path, image._replace(label=""))
        if known._replace(at="", name="") != image._replace(label="", at="", name=""):
            message = f"{image.at}{image.path} is listed before with another group, domain, owner or split"
            raise DataError(message, hint="all rows of an image must agree on them")
        own[image.path] |= {image.label} - {""}
    images = build_images(*check_files([first[path] for path in sorted(first)], source, on_unreadable))
    texts = tuple(tuple(sorted(own[path])) for path in images.paths)
    images = replace(images, objective=objective, texts=texts, classes=(), labels=np.full(len(images), NO_CLASS))
    if objective == "captions":
        return images
    if not any(texts):
        raise DataError(f"{source}: no image has a label")
    return _with_classes(images)


def _with_classes(images: Images) -> Images:
    """Splits and partitions go by the rarest label of each image, so that rare classes are spread evenly."""
    counts = Counter(name for names in images.texts for name in names)
    index = {name: i for i, name in enumerate(sorted(spellings("classes", counts)))}
    rarest = [index[min(names, key=counts.__getitem__)] if names else NO_CLASS for names in images.texts]
    return replace(images, classes=tuple(index), labels=np.array(rarest, dtype=np.int64))
