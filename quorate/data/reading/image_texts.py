"""Images with several labels or with captions. A data set lists such an image once for each of its texts.

Several captions of an image count as one, because their features are averaged. Partitions treat all images with
captions as one class.
"""

from collections import Counter, defaultdict
from collections.abc import Iterable, Sequence
from dataclasses import replace
from pathlib import Path

import numpy as np

from quorate.data.images import NO_CLASS, Images, ListedImage, OnUnreadable, build_images, check_files, spellings
from quorate.schemas.errors import DataError
from quorate.schemas.objective import Objective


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
    return with_classes(images, texts)


def with_classes(images: Images, labels: Sequence[Sequence[str]], others: Iterable[str] = ()) -> Images:
    """The images with their labels and these others as the classes. Raises DataError.

    Splits and partitions go by the rarest label of each image, so that rare classes are spread evenly.
    """
    counts = Counter(name for names in labels for name in names)
    index = {name: i for i, name in enumerate(sorted(spellings("classes", {*counts, *others})))}
    rarest = [index[min(names, key=counts.__getitem__)] if names else NO_CLASS for names in labels]
    return replace(images, classes=tuple(index), labels=np.array(rarest, dtype=np.int64))
