"""The private split of files that show one picture."""

from dataclasses import replace
from pathlib import Path

import numpy as np

from quorate.data.train_test_split import with_independent_parts
from quorate.plugin import Images


def test_the_files_of_a_picture_get_the_part_of_the_least_content():
    """Another choice would move images between the parts of runs that already exist."""
    names = tuple(f"{i:02}" for i in range(40))
    images = Images(tuple(map(Path, names)), np.arange(40) % 2, ("all",) * 40, ("a", "b"), contents=names)
    alone = with_independent_parts(images, 0).parts
    paired = with_independent_parts(replace(images, pictures=tuple(f"p{i % 20}" for i in range(40))), 0).parts
    assert paired == alone[:20] * 2 != alone[20:] * 2
