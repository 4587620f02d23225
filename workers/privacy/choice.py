"""Binds the name of a private run to all that chooses a site's images, from its first noisy number on.

It compares settings, and never images, so a refusal gives no image away.
"""

import json
from contextlib import suppress
from pathlib import Path

from quorate.infra.disk.files import move_once, store_errors, write_whole
from quorate.schemas.base import canonical, digest
from quorate.schemas.errors import Refused
from quorate.schemas.experiment import Setting
from quorate.workers.governance.approvals import terms_of

_CHOOSE_NOTHING = ("method", "model", "public", "start_from", "use_all_labels")
"""These keys may hold paths, which move. What follows from them for the images is in the setting."""


def choice_of(setting: Setting) -> dict[str, str]:
    """Return a hash of what a run knows at its start, and one of what it has agreed on since."""
    experiment = setting.experiment
    earlier = setting.earlier and setting.earlier.model_dump(mode="json")
    terms = {key: value for key, value in terms_of(experiment).items() if key not in _CHOOSE_NOTHING}
    start = [terms, experiment.legacy, earlier]
    agreed = [setting.classes, setting.left_out_labels, experiment.use_all_labels]
    return {"start": digest(canonical(start)), "agreed": digest(canonical(agreed))}


def bind(private: Path, run: str, setting: Setting) -> None:
    """Record the run's choice, unless it has one. Raises Refused if that is another, and StoreError."""
    path = _file(private, run)
    with store_errors("the record of the split"), suppress(FileExistsError):
        path.parent.mkdir(parents=True, exist_ok=True, mode=0o700)
        write_whole(path, canonical(choice_of(setting)), move_once)
    require_same(private, run, setting, "agreed")


def require_same(private: Path, run: str, setting: Setting, *more: str) -> None:
    """Raise Refused if the run has begun with another choice. more: further keys of `choice_of`. Raises StoreError."""
    with store_errors("the record of the split"), suppress(FileNotFoundError):
        bound = json.loads(_file(private, run).read_bytes())
        asked = choice_of(setting)
        if any(bound[key] != asked[key] for key in ("start", *more)):
            raise Refused(f"run {run} had other classes or settings at this site", hint="use another run name")


def _file(private: Path, run: str) -> Path:
    return private / ".splits" / f"{run}.choice"
