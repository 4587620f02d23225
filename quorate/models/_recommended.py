"""The revision of the recommended backbone that new experiments name, so that its weights can never change."""

from quorate.infra import settings
from quorate.models import _local_copies, _model_files

SIGLIP = "google/siglip-base-patch16-224"
REVISION = "7fd15f0689c79d79e38b1c2e2e2370a7bf2761ed"
"""The commit on which the figures of the documentation were measured."""


def pinned(name: str = SIGLIP) -> str:
    """`NAME@COMMIT`, without asking the hub. Raises ConfigError for a damaged copy.

    The commit is the one that this machine has, so a user without internet keeps the weights and their cached features.
    Any other model that is not here stays unpinned.
    """
    if "@" in name:
        return name
    if copy := _local_copies.find(settings.read().weights, name):
        return "@".join([name, *copy.record.revisions[:1]])
    if cached := _model_files.cached_folder(name, None):
        return f"{name}@{cached.name}"
    return f"{name}@{REVISION}" if name == SIGLIP else name
