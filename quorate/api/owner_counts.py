"""The line of `quorate check` that counts an owner's images and their parts."""

from collections.abc import Iterator

import numpy as np

from quorate.data.splitting.owners import Owner
from quorate.data.train_test_split import Parts
from quorate.infra.terminal.formatting import counted


def owner_counts(owner: Owner, *, held_out: bool) -> str:
    """Return a line such as `50 images of 2 classes: 30 train, 10 val, 10 test`."""
    classes = int((owner.images.class_counts() > 0).sum())
    what = "with captions" if owner.images.objective == "captions" else f"of {counted(classes, 'class')}"
    parts = ["held out", f"{len(owner.parts.test)} test"] if held_out else _part_counts(owner.parts)
    return f"{counted(len(owner.images), 'image')} {what}: {', '.join(parts)}"


def _part_counts(parts: Parts) -> Iterator[str]:
    yield f"{len(parts.train)} train"
    if in_folds := sum(map(len, parts.whole_folds)):
        which = "all" if in_folds == len(parts.train) else f"{in_folds} of them"
        scored = sum(map(len, parts.folds))
        yield f"{which} in folds" + (f" ({scored} scored)" if scored < in_folds else "")
    for name, part in (("val", parts.val), ("test", parts.test)):
        if len(part) or not in_folds:
            yield f"{len(part)} {name}"
    if unused := len(np.setdiff1d(np.union1d(parts.beside_val, parts.beside_test), parts.train)):
        yield f"{unused} chosen but kept out of training"
