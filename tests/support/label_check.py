"""For simulations whose owners contradict each other on purpose."""

import pytest


def as_at_sites(patch: pytest.MonkeyPatch) -> None:
    """Let no worker compare the owners' features, so only the scores of the last version can show an exchange."""
    patch.setattr("quorate.workers.scoring._label_check.exchanges", lambda *_: ())
