"""Says how many labels a run will test on. At a site, that depends on its level."""

from collections.abc import Sequence

from quorate.data.selection import labels_tested, tested_with_masks
from quorate.infra.terminal.formatting import listed
from quorate.schemas.advice import Flag, advise
from quorate.schemas.policy import MASKS_MIN_COUNT
from quorate.use.labelling.at_site import AtSite


def will_test(rows: Sequence[tuple[str, str]], site: AtSite | None) -> str:
    """Return what follows "of 40 labels,". rows: the class, if it is known, and the selection of each."""
    found = labels_tested(selection for _, selection in rows)
    if site is None or not site.is_for_site:
        return str(found)
    with_noise = found.drawn + found.with_noise
    if site.data is None:
        counts = (tested_with_masks(rows, MASKS_MIN_COUNT)[0], with_noise, found.drawn + found.with_folds)
        if min(counts) == max(counts):
            return f"about {with_noise:,} will test"
        return f"{min(counts):,} to {max(counts):,} will test, depending on the protection that this site chooses"
    policy = site.data.policy
    if policy.level == "masks":
        return _with_masks(rows, policy.smallest_count)
    if policy.level == "noise":
        return f"about {with_noise:,} will test"
    return f"about {found.drawn + found.others:,} or more will test"


def _with_masks(rows: Sequence[tuple[str, str]], fewest: int) -> str:
    tested, rare = tested_with_masks(rows, fewest)
    left_out = f"; no run learns {listed(rare)} here, because a class needs {fewest} training images" if rare else ""
    if tested:
        return f"about {tested:,} will test{left_out}"
    too_few = f"none will test, because this site holds back a test of fewer than {fewest} images"
    return advise("{} ({} asks for more){}", too_few, Flag("test", "N"), left_out)
