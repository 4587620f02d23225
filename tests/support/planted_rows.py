"""Rows with a known clustering."""

import torch


def planted(groups: int, each: int, *, away: float = 10.0, dim: int = 40, seed: int = 0) -> torch.Tensor:
    """Rows around `groups` centres, group by group: centre ~ N(0, away^2), row ~ N(centre, 1)."""
    draw = torch.Generator().manual_seed(seed)
    centres = away * torch.randn(groups, dim, generator=draw)
    return centres.repeat_interleave(each, dim=0) + torch.randn(groups * each, dim, generator=draw)
