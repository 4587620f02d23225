"""What runs of formats 10 and 11 have left outside their folders. Nothing reads it, so `quorate delete` takes it."""

import re
from collections.abc import Iterable

MEMBERS = "members/"
"""In the store: the records of who was in the sums, as `<run>-<began>.json`."""

IMAGE_HISTORY = ".images"
"""In a site's private folder: the hashes and labels of the images of its last runs."""


def of_run(run: str, keys: Iterable[str]) -> list[str]:
    """Return the keys of a run's records."""
    return [key for key in keys if re.fullmatch(rf"{MEMBERS}{re.escape(run)}-\d+\.\d{{6}}\.json", key)]
