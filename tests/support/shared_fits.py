"""A plugin of pytest with which a process fits each owner's own model once. That is a quarter of a small run.

The model depends only on its inputs, so other inputs still show.
"""

import sys
from collections.abc import Iterator
from hashlib import sha256
from typing import Any

import pytest

REAL_FITS = ("test_embedded.py", "test_inside_a_program.py", "test_standard_settings.py", "test_three_questions.py")
"""These files test the fits themselves, or that they give the same bits again. So do tests with other processes."""


def _identity(tensor: Any) -> tuple[object, ...]:
    return tensor.device, tensor.shape, sha256(tensor.numpy(force=True).tobytes()).digest()


@pytest.fixture(scope="session")
def _fitted() -> dict[object, Any]:
    return {}


@pytest.fixture(autouse=True)
def _shared_fits(request: pytest.FixtureRequest, _fitted: dict[object, Any]) -> Iterator[None]:
    if request.path.name in REAL_FITS or "torch" not in sys.modules:
        yield
        return
    from quorate.workers.scoring import alone  # only here, because it imports torch

    fit = alone.fit_alone

    def fit_once(train: Any, val: Any, zero_shot: Any, beside_val: Any = None, **options: Any) -> Any:
        tensors = (train.x, train.y, val.x, val.y, zero_shot, *((beside_val.x, beside_val.y) if beside_val else ()))
        key = (*map(_identity, tensors), *options.items())
        if key not in _fitted:
            _fitted[key] = fit(train, val, zero_shot, beside_val=beside_val, **options)
        return _fitted[key]

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(alone, "fit_alone", fit_once)
        yield
