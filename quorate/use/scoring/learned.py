"""Which of the images of an evaluation a model has learned from."""

from itertools import compress
from pathlib import Path

import numpy as np

from quorate.data.splitting._scoring_split import learned_from
from quorate.infra.terminal.formatting import path_text
from quorate.schemas.scores._scored import Seen
from quorate.use.labelled.source import Labelled
from quorate.use.open_model import Opened
from quorate.use.scoring.intervals import Mask
from quorate.use.scoring.seen import record_of


def seen_by(opened: Opened, labelled: Labelled, site: Path | None) -> tuple[Seen | None, Mask]:
    """Return them, or None without a record; and for each image, whether it or its group is among them."""
    record = record_of(opened, labelled, site)
    if record is None:
        return None, np.zeros(len(labelled.images), dtype=bool)
    paths = list(map(path_text, labelled.images.paths))
    whole = labelled.whole or labelled.images  # an image that is not scored may be the copy that was learned
    places = {path: place for place, path in enumerate(whole.paths)}
    scored = [places[path] for path in labelled.images.paths] if labelled.whole else slice(None)
    same, related = (mask[scored] for mask in learned_from(whole, record))
    images = tuple(compress(paths, same))
    same_group = tuple(compress(paths, related))
    return Seen(images=images, same_group=same_group, is_complete=record.is_complete), same | related
