"""What runs need of a site's owner besides an approval, such as more budget. `quorate approve` asks it."""

from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

from pydantic import ValidationError

from quorate.infra.disk.file_status import exists, matching
from quorate.infra.disk.files import read_whole, store_errors, write_whole
from quorate.schemas.base import canonical, digest
from quorate.schemas.errors import ApprovalPending
from quorate.schemas.experiment import Experiment
from quorate.schemas.site_records import Question
from quorate.workers.governance.approvals import LARGEST, SHOWN, Approvals, experiment_hash


class Questions:
    """A file with the latest question of each run on each topic, and an empty one for each yes."""

    def __init__(self, private: Path) -> None:
        self._approvals = Approvals(private)
        self._folder = self._approvals.folder / "questions"

    def require(
        self, run: str, experiment: Experiment, topic: str, facts: object, *, question: str, reason: str
    ) -> None:
        """Ask the owner, unless it has said yes to these facts already. Raises ApprovalPending, StoreError.

        question: for the owner alone. reason: for the coordinator.
        """
        sha256 = experiment_hash(experiment)
        asked = Question(run=run, experiment=sha256, key=digest(canonical([topic, facts])), text=question)
        file = self._folder / f"{digest(canonical([run, sha256, topic]))}.json"
        is_granted = exists(self._yes(asked))
        if is_granted and not exists(file):
            return
        self._approvals.request(run, experiment)
        with store_errors("the list of approvals"):
            self._folder.mkdir(exist_ok=True, mode=0o700)
            write_whole(file, canonical(asked))  # also after a yes, because an earlier question may be out of date
        if not is_granted:
            raise ApprovalPending(reason, hint=f"at the site: quorate approve {sha256[:SHOWN]}")

    def unanswered(self, sha256: str, run: str | None = None) -> list[Question]:
        """Return those about the experiment with this hash that have no yes. run: only those of this run."""
        return [asked for asked in self._about(sha256) if run in (None, asked.run) and not exists(self._yes(asked))]

    def grant(self, question: Question) -> None:
        """Say yes. Raises OSError."""
        write_whole(self._yes(question), b"")

    def revoke(self, sha256: str) -> None:
        """Take back each yes about the experiment with this hash. Raises OSError."""
        for question in self._about(sha256):
            self._yes(question).unlink(missing_ok=True)

    def _about(self, sha256: str) -> Iterator[Question]:
        for file in sorted(matching(self._folder, "*.json")):
            with suppress(OSError, ValidationError):  # the next task asks again
                if (question := Question.model_validate_json(read_whole(file, LARGEST))).experiment == sha256:
                    yield question

    def _yes(self, question: Question) -> Path:
        return self._folder / f"{question.key}.yes"
