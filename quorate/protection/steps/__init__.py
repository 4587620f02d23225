"""The arithmetic of clipping, noise and masks.

Each module is loaded at its first use as `steps.NAME`. So commands can ask a protection for its facts without torch.
"""

from importlib import import_module
from types import ModuleType
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from quorate.protection.steps import (
        clear_sum,
        clipping,
        coarse_plugins,
        fixed_point,
        last_bits,
        masked_sum,
        masks,
        noisy_training,
        share,
        wide,
    )

__all__ = [
    "clear_sum", "clipping", "coarse_plugins", "fixed_point", "last_bits", "masked_sum", "masks", "noisy_training",
    "share", "wide",
]  # fmt: skip


def __getattr__(name: str) -> ModuleType:
    if name not in __all__:
        raise AttributeError(name)
    return import_module(f"{__name__}.{name}")
