"""The experiments that wait for a site's owner, and what the owner has decided. Workers read them each time."""

from contextlib import suppress
from datetime import UTC, datetime
from pathlib import Path

from pydantic import ValidationError

from quorate.infra.disk.file_status import exists, matching
from quorate.infra.disk.files import move_once, read_whole, store_errors, write_whole
from quorate.schemas.base import canonical, digest
from quorate.schemas.errors import ConfigError
from quorate.schemas.experiment import Experiment, SiteData
from quorate.schemas.migrations.approvals import as_refused, hashed_form
from quorate.schemas.policy import Policy
from quorate.schemas.site_records import ApprovalRequest

SHOWN = 12
"""Digits of a hash that messages show."""

LARGEST = 16 * 2**20

_SCHEDULE = {"sites", "rounds", "start_s", "pause_s", "simulate"}
"""These keys may change during a run, and need no approval."""


def terms_of(experiment: Experiment) -> dict[str, object]:
    """The part of an experiment that a site agrees to."""
    return experiment.model_dump(mode="json", exclude=_SCHEDULE | {"legacy"})


def experiment_hash(experiment: Experiment) -> str:
    """What identifies an experiment at a site. `use_all_labels: auto` counts as `true`, which it may become."""
    at_most = experiment.with_all_labels(bool(experiment.use_all_labels))
    return digest(canonical(hashed_form(at_most, exclude=_SCHEDULE)))


def _both_hashes(experiment: Experiment) -> list[str]:
    """Without `use_all_labels` and with it, because a run may drop that key when it starts."""
    return [experiment_hash(experiment.with_all_labels(uses)) for uses in (False, True)]


def needs_approval(policy: Policy, experiment: Experiment) -> bool:
    """Only the owner can allow a split that ignores copies: a site cannot tell if a run is as old as it says."""
    return policy.approve or "split" in experiment.legacy


def as_agreed(experiment: Experiment, site: SiteData) -> Experiment:
    """The experiment without `use_all_labels`, if the site's policy or its owner's approval does not cover that."""
    if not experiment.use_all_labels:
        return experiment
    approvals = Approvals(site.private)
    is_approved = not site.policy.approve or approvals.is_approved(experiment_hash(experiment))
    return experiment.with_all_labels(site.policy.allows_folds and is_approved)


class Approvals:
    """A file for each experiment that was asked for, and an empty one beside it if it is approved or refused."""

    def __init__(self, private: Path) -> None:
        self.folder = private / ".approvals"

    def is_approved(self, sha256: str) -> bool:
        """Whether the owner has approved the experiment with this hash."""
        return exists(self._mark(sha256))

    def is_covered(self, sha256: str) -> bool:
        """As `covers`, for the experiment with this hash."""
        return any(map(self.is_approved, self._forms(sha256)))

    def is_refused(self, sha256: str) -> bool:
        """As `refuses`, for the experiment with this hash."""
        return any(exists(self._mark(form, "refused")) for form in self._forms(sha256))

    def refuses(self, experiment: Experiment) -> bool:
        """Whether the owner has refused the experiment with `use_all_labels` or without. That outweighs an approval."""
        return self.refusal_of(experiment) is not None

    def refusal_of(self, experiment: Experiment) -> str | None:
        """The hash under which the owner has refused it. Its own approval outweighs the refusal of a stored form."""
        stored = [] if self.covers(experiment) else _both_hashes(as_refused(experiment))
        hashes = (experiment_hash(experiment), *_both_hashes(experiment), *stored)
        return next((form for form in hashes if exists(self._mark(form, "refused"))), None)

    def covers(self, experiment: Experiment) -> bool:
        """Whether the owner has approved the experiment with `use_all_labels` or without. See `as_agreed`."""
        return any(map(self.is_approved, _both_hashes(experiment)))

    def as_shown(self, experiment: Experiment) -> Experiment:
        """An approved experiment, without a model for visitors unless its owner saw one. A stored hash ignores that."""
        if not experiment.legacy:
            return experiment
        with suppress(ConfigError):
            for sha256 in filter(self.is_approved, _both_hashes(experiment)):
                if _read(self.folder / f"{sha256}.json").experiment.model.zero_shot_for_visitors:
                    return experiment
        return as_refused(experiment)

    def request(self, run: str, experiment: Experiment) -> None:
        """Put an experiment on the list, unless it is there. Raises StoreError."""
        asked = ApprovalRequest(run=run, time=datetime.now(UTC), experiment=experiment)
        with store_errors("the list of approvals"):
            self.folder.mkdir(parents=True, exist_ok=True, mode=0o700)
            with suppress(FileExistsError):
                write_whole(self.folder / f"{experiment_hash(experiment)}.json", canonical(asked), move_once)

    def requests(self) -> dict[str, ApprovalRequest]:
        """All experiments that were asked for, by hash, oldest first. Raises ConfigError."""
        found = sorted(map(_read, matching(self.folder, "*.json")), key=lambda request: request.time)
        return {experiment_hash(request.experiment): request for request in found}

    def approve(self, sha256: str) -> None:
        """Let the site work for an experiment. Raises OSError."""
        write_whole(self._mark(sha256), b"")
        self._clear(sha256, "refused")

    def refuse(self, sha256: str) -> None:
        """Let the site tell each run of an experiment that it takes no part. Raises OSError."""
        write_whole(self._mark(sha256, "refused"), b"")
        self._clear(sha256, "approved")

    def revoke(self, sha256: str) -> None:
        """Make an experiment wait again, with `use_all_labels` and without. Raises OSError."""
        self._clear(sha256, "approved")
        self._clear(sha256, "refused")

    def _clear(self, sha256: str, decision: str) -> None:
        for form in self._forms(sha256):
            self._mark(form, decision).unlink(missing_ok=True)

    def _forms(self, sha256: str) -> list[str]:
        """Both hashes of the experiment; only this one if its request cannot be read."""
        with suppress(ConfigError):
            return _both_hashes(_read(self.folder / f"{sha256}.json").experiment)
        return [sha256]

    def _mark(self, sha256: str, decision: str = "approved") -> Path:
        return self.folder / f"{sha256}.{decision}"


def _read(path: Path) -> ApprovalRequest:
    try:
        return ApprovalRequest.model_validate_json(read_whole(path, LARGEST))
    except OSError, ValidationError:
        start = path.stem[:SHOWN]
        hint = f"delete it and any {start}*.approved or {start}*.refused beside it; the next task asks you again"
        raise ConfigError(f"{path} cannot be read", hint=hint) from None
