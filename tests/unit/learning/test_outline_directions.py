"""The outline's main directions are the first eigenvectors, although only those are searched."""

import pytest
import torch

from quorate.learning.inference._familiar import main_directions


@pytest.mark.parametrize(("images", "width"), [(60, 400), (1000, 400), (100, 5)])
def test_they_are_those_of_a_full_decomposition(images, width):
    noise = torch.randn(images, width, generator=torch.Generator().manual_seed(0), dtype=torch.float64)
    covariance = (noise * torch.arange(1, width + 1) ** -0.25).T.cov()
    expected = torch.linalg.eigh(covariance).eigenvectors.flip(1)[:, :4]
    assert (main_directions(covariance, 4) * expected).sum(dim=0).abs().min() > 0.999
