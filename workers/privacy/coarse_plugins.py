"""Warns of a user's plugin whose numbers are too coarse for masked sums (see `learning.privacy.last_bits`).

The warning stays in the worker's log. It depends on the owner's images, so it must not travel with the update.
"""

from collections.abc import Sequence
from functools import lru_cache

import structlog

from quorate.schemas.experiment import Experiment

MOST_NAMED = 5

log = structlog.get_logger()


def warn(run: str, experiment: Experiment, is_site: bool, tensors: Sequence[str]) -> None:
    """Warn once per run of the same tensors, if the run has a method or a transform from outside of Quorate."""
    plugins = ", ".join(choice.name for choice in (experiment.method, *experiment.transforms) if ":" in choice.name)
    if plugins:
        _warn_once(run, plugins, ", ".join(sorted(tensors)[:MOST_NAMED]), is_site)


@lru_cache(maxsize=64)
def _warn_once(run: str, plugins: str, tensors: str, is_site: bool) -> None:
    write = log.warning if is_site else log.error  # a simulation shows only errors, and the author must see this
    write(
        "a plugin's numbers are too coarse for masked sums, and could show this owner's part; the run goes on",
        run=run,
        plugins=plugins,
        tensors=tensors,
        hint="random last bits hide only some of that, so compute and send these tensors in client.update_dtype",
    )
