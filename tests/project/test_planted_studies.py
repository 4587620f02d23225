"""The data of the studies in which the effect that a paper claims is planted."""

from pathlib import Path

import numpy as np
import torch
from numpy.typing import NDArray
from PIL import Image

from benchmarks.point_data import Points
from benchmarks.studies.fedlalr_planted import Faint
from benchmarks.studies.pfedmac_planted import Directions
from benchmarks.studies.tripleplay_planted import Named, Tailed


def pixels(data: Points, cache: Path) -> dict[tuple[str, str], list[NDArray[np.float64]]]:
    """The 64 pixels of each picture, from -1 to 1, by owner and class."""
    found: dict[tuple[str, str], list[NDArray[np.float64]]] = {}
    for path in data.images(cache).paths:
        grey = np.asarray(Image.open(path), dtype=np.float64).reshape(-1) / 127.5 - 1
        found.setdefault((path.parts[-3], path.parts[-2]), []).append(grey)
    return found


def test_the_contrast_is_halved_from_owner_to_owner(tmp_path: Path) -> None:
    found = pixels(Faint(Faint.Params(owners=5, classes=10, per_class=40, halvings=3)), tmp_path)
    spread = [np.std([p[:56] for (o, _), ps in found.items() if o == f"owner-{i:02}" for p in ps]) for i in range(5)]
    np.testing.assert_allclose(np.array(spread) / spread[0], np.array([1, 1 / 2, 1 / 4, 1 / 8, 1]), rtol=0.1)


def test_owners_share_some_directions_of_a_class_and_have_others_of_their_own(tmp_path: Path) -> None:
    params = Directions.Params(owners=2, classes=3, per_class=1, noise=0.0, shared=8, own=4)
    found = pixels(Directions(params), tmp_path)
    for label in ("class-00", "class-01", "class-02"):
        one, other = (found[owner, label][0] for owner in ("owner-00", "owner-01"))
        np.testing.assert_array_equal(one[:8], other[:8])
        assert not np.array_equal(one[8:], other[8:])
        assert (np.abs(one[8:]) > 0.01).sum() <= 4, "the others are grey"


def test_a_class_name_has_the_feature_of_the_classes_centre_and_rare_classes_have_few_points(tmp_path: Path) -> None:
    params = Tailed.Params(owners=1, classes=3, per_class=40, imbalance=4.0, noise=0.0, seed=7)
    found = pixels(Tailed(params), tmp_path)
    assert [len(points) for points in found.values()] == [40, 20, 10]
    texts = Named(Named.Params(seed=7, error=0.0)).encode_texts([f"a picture of a {label}" for _, label in found])
    centres = torch.tensor(np.stack([points[0] for points in found.values()])).float()
    assert (torch.cosine_similarity(texts, centres) > 0.99).all()
