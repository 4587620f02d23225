"""Each experiment has one protection, and asking it for its facts is light."""

import subprocess
import sys

import pytest

from quorate.protection.choice import protection_of
from tests.support.toys import written


@pytest.mark.parametrize(
    ("unit", "has_masks", "kind"),
    [
        (None, False, "Plain"),
        (None, True, "Masks"),
        *((unit, False, "Noise") for unit in ("auto", "image", "group")),
        *((unit, True, "SharedNoise") for unit in ("auto", "image", "group")),
        ("client", False, "NoisePerOwner"),
        ("client", True, "MaskedNoisePerOwner"),
    ],
)
def test_the_two_keys_choose_the_protection(unit, has_masks, kind):
    asked = written(privacy=unit and {"epsilon": 8, "unit": unit}, secure_aggregation=has_masks)
    assert type(protection_of(asked)).__name__ == kind


def test_the_kinds_load_neither_torch_nor_numpy():
    program = "import sys, quorate.protection.kinds.shared_noise, quorate.protection.kinds.masks; print(*sys.modules)"
    program = "import quorate.protection.kinds.noise_per_owner, quorate.protection.choice; " + program
    loaded = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, check=True).stdout.split()
    assert "quorate.protection.kinds.noise" in loaded and not {"torch", "numpy"} & set(loaded)
