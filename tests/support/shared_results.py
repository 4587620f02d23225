"""A plugin of pytest with which a process draws each image of `shapes` once, and hashes each bundled model once."""

from collections.abc import Iterator
from functools import cache, lru_cache
from pathlib import Path

import pytest

from quorate.data.shapes import generator
from quorate.models import _weights_hash

BUNDLED = Path(__file__).parents[2] / "quorate/models/weights"
REAL_DRAWINGS = ("test_shapes.py", "test_shapes_styles.py")
"""These files test the drawings themselves, and that they give the same bits again."""


@pytest.fixture(scope="session")
def _draw_once():
    drawn = lru_cache(maxsize=10_000, typed=True)(generator.image)  # 120 MB at most
    return lambda *args, **named: drawn(*args, **named).copy()


@pytest.fixture(scope="module", autouse=True)
def _shared_drawings(request: pytest.FixtureRequest, _draw_once) -> Iterator[None]:
    with pytest.MonkeyPatch.context() as patch:
        if request.path.name not in REAL_DRAWINGS:
            patch.setattr(generator, "image", _draw_once)
        yield


@pytest.fixture(scope="session", autouse=True)
def _shared_hashes() -> Iterator[None]:
    """Only for the files of the checkout, which no test changes."""
    read = _weights_hash._hash
    read_once = cache(read)
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(_weights_hash, "_hash", lambda file: read_once(file) if file.parent == BUNDLED else read(file))
        yield
