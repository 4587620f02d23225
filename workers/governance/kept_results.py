"""The results that a site keeps: the model of each evaluation task, with the site's own scores and personal models.

A site cannot know which version is the last, so it keeps the newest ones. `keep_days` does not touch them.
"""

import re
import time
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path

from pydantic import ValidationError

from quorate.infra.disk.file_status import matching
from quorate.infra.disk.files import store_errors, write_whole
from quorate.infra.formats.safetensors_header import read_metadata
from quorate.schemas.base import NAME, digest
from quorate.schemas.delivery import for_predicting
from quorate.schemas.errors import CodecError, ConfigError
from quorate.schemas.method_profile import profile_of
from quorate.schemas.site_records import KeptEvaluation
from quorate.workers.governance.approvals import experiment_hash
from quorate.workers.governance.run_states import RunNotice, ending_of

KEPT_VERSIONS = 5
"""Versions that are kept besides version 0, and the one before a restart.

With `evaluate.patience` there are as many more, so the best one stays."""

FACTS = "evaluation"
"""The field of a file's metadata that holds its KeptEvaluation."""

MODEL, PRIVATE, PERSONAL = "model/", "private/{}/", "personal/{}/"
"""Prefixes of the tensors in a file: the group's model, and a client's private state and personal model."""


def worth_keeping[T](method: str, tensors: Mapping[str, T]) -> dict[str, T]:
    """Return those tensors of a file that predict. A method from outside may have personal models without saying so."""
    uses_state = ":" in method or profile_of(method).has_personal_models
    needed = for_predicting(method, tensors)
    is_state = re.compile(PRIVATE.format("[^/]+")).match
    return {name: t for name, t in tensors.items() if (uses_state if is_state(name) else name in needed)}


class KeptResults:
    """One safetensors file for each version and group, under `<private>/.results/<run>/`."""

    def __init__(self, private: Path) -> None:
        self.private, self.folder = private, private / ".results"

    def runs(self) -> list[str]:
        """The names of the runs with a result, sorted."""
        return sorted(folder.name for folder in matching(self.folder, "*") if self.versions(folder.name))

    def versions(self, run: str) -> list[int]:
        """The versions of a run that are here, oldest first."""
        files = matching(self.folder / run, "*.safetensors") if re.fullmatch(NAME, run) else ()
        return sorted({int(found[1]) for file in files if (found := re.fullmatch(r"(\d+)-\w+", file.stem))})

    def read(self, run: str, version: int) -> dict[Path, KeptEvaluation]:
        """The file of each group at a version, and what the site knows of it. Raises ConfigError."""
        return {file: _read(file) for file in self._files(run, version)}

    def current(self, run: str) -> int:
        """The version that the name of a kept run stands for. Raises ConfigError.

        It is the newest one. But after a restart it is the early model, until the final one is here.
        """
        newest = self.versions(run)[-1]
        for kept in self.read(run, newest).values():
            if kept.setting.first_version and not kept.is_delivered and ending_of(self.private, run) != "finished":
                early = kept.setting.first_version - 1
                return early if any(one.is_delivered for one in self.read(run, early).values()) else newest
        return newest

    def predicting_owner(self, run: str, version: int | None = None) -> str | None:
        """The site's only owner, if it has a personal model of a private run's version. Raises ConfigError.

        version: by default the current one.
        """
        if not self.versions(run):
            return None
        for kept in self.read(run, self.current(run) if version is None else version).values():
            adapted = [result.client for result in kept.results if result.private]
            if kept.setting.experiment.unit_privacy and adapted and adapted == list(kept.clients):
                return adapted[0] if len(adapted) == 1 else None
        return None

    def has_final(self, run: str) -> bool:
        """Whether the newest version here is the last that the run has planned or made. Raises ConfigError."""
        if self.has_finished_with_newest(run):
            return True
        newest = [kept for version in self.versions(run)[-1:] for kept in self.read(run, version).values()]
        goes_on = any(kept.is_early for kept in newest) and ending_of(self.private, run) != "finished"
        return bool(newest) and all(kept.is_delivered for kept in newest) and not goes_on

    def has_finished_with_newest(self, run: str) -> bool:
        """Whether the coordinator says so. That also covers a run which `quorate finish` has ended early."""
        return any(RunNotice.kept(self.private).has_finished_at(run, newest) for newest in self.versions(run)[-1:])

    def ending(self, run: str) -> str:
        """The status of a run that has ended, as far as the site knows; else empty. Raises ConfigError."""
        ending = "finished" if self.has_final(run) else ending_of(self.private, run)
        return "cancelled" if ending in ("deleted", "needless") else ending

    def write(self, kept: KeptEvaluation, data: bytes) -> None:
        """Store the file of an evaluation, and delete old versions. Raises StoreError."""
        folder = self.folder / kept.run
        with store_errors("the results of the site"):
            if self._holds_namesake(kept):
                with suppress(FileNotFoundError):  # another process was faster
                    folder.rename(folder.with_name(f"{kept.run[:48]}.{time.strftime('%Y%m%d-%H%M%S')}"))
            for made in (self.folder, folder):
                made.mkdir(parents=True, exist_ok=True, mode=0o700)
            write_whole(folder / f"{kept.version}-{digest(kept.group.encode())[:16]}.safetensors", data)
            newest = KEPT_VERSIONS + (kept.setting.experiment.evaluate.patience or 0)
            for version in set(self.versions(kept.run)[:-newest]) - {0, kept.setting.first_version - 1}:
                for file in self._files(kept.run, version):
                    file.unlink(missing_ok=True)

    def _holds_namesake(self, new: KeptEvaluation) -> bool:
        """Whether the folder has the result of an earlier run of this name, which must be put aside."""
        with suppress(ConfigError):
            for version in {new.version, *self.versions(new.run)[-1:]}:
                if any(_contradicts(old, new) for old in self.read(new.run, version).values()):
                    return True
        return False

    def _files(self, run: str, version: int) -> list[Path]:
        return matching(self.folder / run, f"{version}-*.safetensors")


def _contradicts(old: KeptEvaluation, new: KeptEvaluation) -> bool:
    has_other_model = (old.version, old.group) == (new.version, new.group) and old.model != new.model
    return has_other_model or experiment_hash(old.setting.experiment) != experiment_hash(new.setting.experiment)


def _read(file: Path) -> KeptEvaluation:
    try:
        return KeptEvaluation.model_validate_json(read_metadata(file)[FACTS])
    except OSError, CodecError, KeyError, ValidationError:
        raise ConfigError(f"{file} is damaged", hint="delete it to use an earlier version") from None
