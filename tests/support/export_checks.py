"""What every export must do."""

import runpy
import sys
from collections.abc import Sequence
from pathlib import Path

import numpy as np
import pytest
import torch

CHECKOUT = str(Path(__file__).parents[2]).encode()


def assert_export_works(result, to: Path, image: Path, texts: Sequence[str] = ()) -> None:
    """Its load.py computes what `predict` does, and its program runs anywhere. texts: for a model of captions."""
    result.export(to)
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(sys, "argv", ["load.py", str(image), *(word for text in texts for word in ("--text", text))])
        patch.syspath_prepend(to)
        found = runpy.run_path(str(to / "load.py"))["probabilities"]
    np.testing.assert_allclose([found], result.predict_proba(image, texts), atol=5e-3)
    _assert_program_is_portable(to / "adapter.pt2", result.model.adapter)


def _assert_program_is_portable(file: Path, module: torch.nn.Module) -> None:
    """It answers like the module for any batch, moves to another device, and holds no path."""
    loaded = torch.export.load(file)
    (example,), _ = loaded.example_inputs
    program, noise = loaded.module(), torch.Generator().manual_seed(0)
    for count in (1, 2, 7):
        x = 3 * torch.randn(count, *example.shape[1:], generator=noise)
        with torch.no_grad():
            torch.testing.assert_close(program(x), module(x), atol=1e-5, rtol=1e-5)
    assert program.to("meta")(x.to("meta")).is_meta  # any tensor or assertion of the CPU would raise
    assert CHECKOUT not in file.read_bytes()
    assert not module.cached or file.stat().st_size < 1_000_000  # the adapter and class texts, without the towers
