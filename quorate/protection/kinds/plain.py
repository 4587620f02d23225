"""No protection: a run with neither `privacy` nor `secure_aggregation`, as sites at the level `none` allow.

Each update leaves unmasked, after the run's transforms and its codec, with its weight and metrics. It may hold moments
of the features and, with `use_all_labels`, sums of test images. It can show whether an image was used, and its label.
The coordinator reads every single update, and the run's aggregator folds them.

Exact counts and scores leave too, unless the site's policy withholds them. With `share_own_model`, linear models of an
owner's images also go to other sites.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from quorate.protection.base import Protection
from quorate.protection.demands import Account, RunFacts
from quorate.protection.mechanism import Mechanism

if TYPE_CHECKING:
    from quorate.learning.method import Method
    from quorate.schemas.experiment import Experiment


class Plain(Protection):
    """Hides nothing."""

    @classmethod
    def applies(cls, experiment: Experiment) -> bool:
        """Without `privacy` and `secure_aggregation`."""
        return not (experiment.privacy or experiment.secure_aggregation)

    def mechanism(self, method: Method) -> Mechanism:
        """Both halves pass the updates on."""
        return Mechanism(self.experiment, method)

    def account(self, run: RunFacts) -> Account:
        """Warn that the updates of sites were open."""
        warning = "Nothing hid these, so they can show the coordinator whether an image was used, and its label."
        return Account(effect=(warning,) if self.experiment.sites else ())
