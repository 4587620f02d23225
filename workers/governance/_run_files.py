"""What a site holds of one run in its private folder, and whether it still works for that run.

The ledger, the approvals and the record of noised updates are not part of it: they bound the site's epsilon.
"""

import re
import time
from collections.abc import Iterable
from contextlib import suppress
from math import ceil
from pathlib import Path

from quorate.infra.disk.files import files_in
from quorate.schemas.errors import ConfigError
from quorate.schemas.site_records import SentRecord
from quorate.workers.governance.kept_results import KeptResults
from quorate.workers.governance.ledger import Ledger
from quorate.workers.governance.run_states import ending_of

QUIET_S = 600.0
"""A site may not learn that a run has ended. One that has asked nothing for this long counts as stopped."""

STATE_FILE = r"[^/]+/([0-9a-f]{64}\.safetensors|\.[0-9a-f]{16})"
"""A client's private state, or a write of it that was interrupted. The folder `private` may hold other files too."""


def private_state(private: Path, run: str) -> list[Path]:
    """The files of the clients' private state."""
    folder = private / run
    return [file for file in files_in(folder) if re.fullmatch(STATE_FILE, file.relative_to(folder).as_posix())]


def split_record(private: Path, run: str) -> Path:
    """The file that says which image was in which part."""
    return private / ".splits" / f"{run}.json"


def kept_models(private: Path, run: str) -> list[Path]:
    """The files of the kept versions. The newest one is last, because it shows that the run has ended."""
    return sorted(files_in(KeptResults(private).folder / run), key=_version)


def has_seen_end(private: Path, run: str) -> bool:
    """Whether the site has the last version that the run has planned, and the run has not got more versions since."""
    return has_reached_end(private, run, _sent(private, run))


def has_reached_end(private: Path, run: str, sent: Iterable[SentRecord]) -> bool:
    """The same, for a caller that has read the run's lines of the ledger."""
    results = KeptResults(private)
    if results.has_finished_with_newest(run):
        return True
    trained_from = max((r.version or 0 for r in sent if r.kind == "train"), default=-1)
    with suppress(ConfigError):  # a damaged file can be deleted too
        return results.has_final(run) and trained_from < results.versions(run)[-1]
    return False


def refuse_if_working(private: Path, run: str) -> None:
    """Raise ConfigError if the run has not reached its end here, and something has left for it recently."""
    sent = (record.time.timestamp() for record in _sent(private, run))
    left_s = max(sent, default=0.0) + QUIET_S - time.time()
    if left_s > 0 and not has_seen_end(private, run):
        first = "it has ended, but may be resumed, so" if ending_of(private, run) else "let it end, or"
        hint = f"{first} stop the site's worker and try again in {ceil(left_s / 60)} min"
        raise ConfigError(f"this site may still be working for run {run}", hint=hint)


def _sent(private: Path, run: str) -> list[SentRecord]:
    return [record for record in Ledger(private).records(lambda _: None) if record.run == run and not record.exposure]


def _version(file: Path) -> int:
    number = file.name.partition("-")[0]
    return int(number) if number.isdecimal() else -1
