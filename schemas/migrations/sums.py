"""Sums that formats 1 to 11 could make, and that we no longer do, because they expose owners."""

from collections.abc import Mapping
from typing import TYPE_CHECKING, Any

from quorate.schemas.migrations.messages import without
from quorate.schemas.privacy import WIDTH

if TYPE_CHECKING:
    from quorate.schemas.experiment import Setting
    from quorate.schemas.run_records import Commit

SECOND_SUM = "a second masked sum of the owners' constants"
REPEATED_CONSTANTS = "masked updates that repeat the owners' constants"
SPLIT_SUMS = "masked sums of split numbers"
MASKED_FOLDS = "masked sums of folds"
SERVER_NOISE = "noise that the coordinator adds"
_IDLE = (("unit", "image"), ("accounting", "sum"))
"""The former defaults, which a policy without `epsilon` could spell out."""


def policy(values: Any) -> Any:
    """Return a site's `Policy` without the keys that a level covers. A site.yaml may have them too."""
    if isinstance(values, dict) and values.get("same_members") not in (None, False):
        values = values | {"masks": values["same_members"]}
    if isinstance(values, dict) and values.get("epsilon") is None and "protection" not in values:
        values = {key: value for key, value in values.items() if (key, value) not in _IDLE}
    return without(values, "split_numbers", "same_members", "share_lone_labels")


def deleted_behaviour(
    commit: "Commit", setting: "Setting", server: Mapping[str, object], *, has_constants: bool, has_wide_numbers: bool
) -> str:
    """Return which of these sums a run needs for the version after this commit; empty if it needs none.

    server: the commit's server tensors. Without a width of 64 there, wide numbers were split.
    has_constants: the method's trait. has_wide_numbers: the next updates need more than 32 bits.
    """
    if "server_noise" in setting.experiment.legacy:
        return SERVER_NOISE
    if not setting.experiment.secure_aggregation:
        return ""
    restart = commit.restart
    if restart and (restart.uses_half or (restart.first_sum and commit.version == restart.version)):
        return SECOND_SUM
    if has_constants and not setting.constants_once:
        return REPEATED_CONSTANTS
    if has_wide_numbers and server.get(WIDTH) != 64:
        return SPLIT_SUMS
    splits = (split for site in commit.descriptions for split in site.clients.values())
    return MASKED_FOLDS if any(split.cross_validated for split in splits) else ""
