"""Why an owner has no test images."""

from pathlib import Path

import numpy as np
import pytest

from quorate.data.splitting.owners import Owner, Owners
from quorate.data.splitting.split_gaps import find_gaps
from quorate.data.train_test_split import Parts
from quorate.plugin import Images


def untested(*patients):
    """One owner whose images all train."""
    every = np.arange(len(patients))
    images = Images(
        paths=tuple(Path(f"{i}.png") for i in every), labels=np.zeros_like(every), domains=("all",) * len(every),
        classes=("cat",), groups=patients,
    )  # fmt: skip
    return Owners({"north": Owner("north", images, Parts(every, every[:0], every[:0]))}, {}, images.classes)


@pytest.mark.parametrize(("run", "cause"), [({"has_earlier": True}, "start_from"), ({"is_private": True}, "privacy")])
def test_the_kind_of_run_is_blamed_only_if_the_owner_has_patients_enough_for_a_test(run, cause):
    assert find_gaps(untested("ann", "bob"), **run).owners == {"north": cause}
    assert find_gaps(untested("ann", "ann"), **run).owners == {"north": "few"}
