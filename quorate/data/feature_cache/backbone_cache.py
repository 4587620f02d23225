"""Where the features of a backbone are found: in its own file, and in that of its features with inner blocks."""

import os
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from pathlib import Path

from quorate.data.feature_cache.cache import IMAGE, FeatureCache
from quorate.data.feature_cache.sqlite_store import Read
from quorate.models._base import Backbone
from quorate.models._clip import Clip
from quorate.models._inner_blocks import WithStatistics, inner_blocks
from quorate.schemas.base import canonical, digest


class BackboneCache(FeatureCache):
    """A cache that also finds an embedding as the first part of a feature with inner blocks, which has the same bits.

    variant: the `image_variant` of the backbone, whose images have a file of their own.
    """

    def __init__(self, folder: Path, backbone: Backbone, variant: str = "") -> None:
        name = digest(canonical([backbone.fingerprint, variant])) if variant else backbone.fingerprint
        super().__init__(folder, name)
        self._backbone, self._longer = backbone, None
        if isinstance(backbone, Clip) and inner_blocks(backbone).numbers:
            self._longer = BackboneCache(folder, WithStatistics(backbone), variant)

    @contextmanager
    def reading(self) -> Iterator[Read]:
        """`read` for many calls."""

        def read(keys: Iterable[str], size: int) -> dict[str, bytes]:
            found = own(wanted := list(keys), size)
            if self._longer and (images := [key for key in wanted if key.startswith(IMAGE) and key not in found]):
                found |= self._longer._first_parts(images, size)
            return found

        with super().reading() as own:
            yield read

    def _first_parts(self, images: list[str], size: int) -> dict[str, bytes]:
        if not os.path.exists(self._store.path):  # reading would create the file
            return {}
        return {key: row[:size] for key, row in self.read(images, 2 * self._backbone.dim).items()}
