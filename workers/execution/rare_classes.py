"""Protects a site's rare classes from a loop that gives a masked run folds without asking which classes fill them.

Such a run drops its folds if one site describes a plain split. Once it has begun, the site can only warn its owner.
"""

import structlog

from quorate.data.splitting.owners import Owners
from quorate.data.splitting.run_split import SiteRecords
from quorate.data.splitting.split_gaps import unfilled_classes
from quorate.infra.terminal.formatting import listed
from quorate.schemas import releases
from quorate.schemas.experiment import Experiment, Setting
from quorate.workers.execution.site import Site

log = structlog.get_logger()


def fold_exposure(experiment: Experiment, owners: Owners, sender: str | None) -> str:
    """Return how the folds of a masked run can expose these owners; empty if they cannot, or if its loop checks it."""
    if releases.FILLED_FOLDS.is_known_to(sender) or not experiment.secure_aggregation or experiment.privacy:
        return ""
    if not (rare := unfilled_classes(owners)):
        return ""
    return (
        f"this site has too few images of {listed(rare)} for all folds, so the sums per fold can show single images; "
        f"the coordinator checks this only from Quorate {releases.FILLED_FOLDS.release} on"
    )


def keeps_plain_split(site: Site, run: str, setting: Setting, owners: Owners, sender: str | None) -> bool:
    """Whether the site withholds these owners' folds from a new run. Logs why. Raises ConfigError."""
    exposure = fold_exposure(setting.experiment, owners, sender)
    if not exposure or setting.fingerprint:
        return False
    confirmed = SiteRecords(site.data.private).read(run)
    if confirmed and confirmed.folds:  # the first task of a run that has begun may arrive again
        return False
    log.warning("this site keeps its plain split, without folds", run=run, reason=exposure)
    return True
