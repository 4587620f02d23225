"""The server's equations are solved even if rounding or a faulty owner has made their matrix indefinite."""

import pytest
import torch

from quorate.learning.linear.admm import _factored


@pytest.mark.parametrize("corner", [2.0, -2.0])
def test_a_symmetric_system_is_solved(corner):
    matrix, solution = torch.tensor([[3.0, 1.0], [1.0, corner]]), torch.tensor([[1.0, 0.0, 4.0], [2.0, -1.0, 5.0]])
    torch.testing.assert_close(_factored(matrix)(matrix @ solution), solution)
