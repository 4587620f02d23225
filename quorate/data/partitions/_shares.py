"""What partitions have in common: names of clients, and shares drawn from a Dirichlet distribution."""

from collections.abc import Iterable, Sequence

import numpy as np
import numpy.typing as npt

from quorate.data.images import Images, Indices
from quorate.schemas.errors import DataError


def check_enough(images: Images, clients: int, at_least: int = 1) -> None:
    """Check that every client can have so many images. Raises DataError."""
    if len(images) < clients * at_least:
        each = f" with at_least {at_least}" if at_least > 1 else ""
        raise DataError(f"{len(images)} images are too few for {clients} owners{each}")


def draw_shares(count: int, alpha: float, generator: np.random.Generator) -> npt.NDArray[np.float64]:
    """Proportions from Dirichlet(alpha), float64 (count,), finite and with sum 1 for any alpha above 0."""
    # With a tiny alpha every gamma variate can underflow to 0, and the draw is nan. One client then gets everything.
    shares = generator.dirichlet(np.full(count, alpha))
    return shares if np.isfinite(shares).all() else np.eye(count)[generator.integers(count)]


def deal_classes(
    classes: Iterable[Indices], clients: int, alpha: float, generator: np.random.Generator, at_least: int = 1
) -> dict[str, Indices]:
    """Give the images of each class to the clients in shares from Dirichlet(alpha).

    A client with fewer than `at_least` images gets more from the client with the most.
    """
    shares: list[list[int]] = [[] for _ in range(clients)]
    for mine in classes:
        cuts = np.cumsum(draw_shares(clients, alpha, generator))[:-1] * len(mine)
        for share, part in zip(shares, np.split(mine, np.round(cuts).astype(int)), strict=True):
            share.extend(int(i) for i in part)
    for share in shares:
        for _ in range(at_least - len(share)):
            share.append(max(shares, key=len).pop())
    return by_client([np.array(share, dtype=np.int64) for share in shares])


def by_name(names: Sequence[str]) -> dict[str, Indices]:
    """The images with each name, sorted by name. names: one for each image."""
    distinct, of = np.unique(np.array(names), return_inverse=True)
    owned = np.split(np.argsort(of, kind="stable"), np.cumsum(np.bincount(of))[:-1])
    return dict(zip(distinct.tolist(), owned, strict=True))


def by_client(shares: list[Indices]) -> dict[str, Indices]:
    """The shares by client, `client-0` and so on, each with its images in ascending order, int64."""
    return {f"client-{i}": np.sort(np.asarray(share, dtype=np.int64)) for i, share in enumerate(shares)}
