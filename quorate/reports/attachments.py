"""The results of `evaluate` that were attached to a run. Each is a file in the folder `evaluations` of the run."""

from collections.abc import Sequence
from dataclasses import dataclass
from hashlib import sha256
from pathlib import Path

from pydantic import Field, ValidationError

from quorate.infra.disk import files
from quorate.infra.disk.file_status import is_dir
from quorate.orchestrator.storage.commits import LARGEST
from quorate.schemas.base import Frozen, Sha256
from quorate.schemas.errors import ConfigError
from quorate.schemas.scores._scored import Evaluation
from quorate.schemas.scores.retrieval_evaluation import RetrievalEvaluation

FOLDER = "evaluations"


class ScoredModel(Frozen):
    """One model of a run."""

    sha256: Sha256 | None = Field(description="of all tensors in its adapter file")
    whose: str = Field("", description="its variant or owner; empty for the joint model")


class Attachment(Frozen):
    """A result of `evaluate`, with the model that it has scored."""

    model: ScoredModel
    images: str = Field(description="the name of their folder or table, without its path")
    is_vouched_for: bool = Field(False, description="the user has stated that the model learned from none of them")
    evaluation: Evaluation | RetrievalEvaluation

    @property
    def is_checked(self) -> bool:
        """Whether Quorate knows all images that the model has learned from."""
        return bool(self.evaluation.seen and self.evaluation.seen.is_complete)

    @property
    def is_unseen(self) -> bool:
        """Whether its headline rests on no image that the model has seen."""
        return self.evaluation.headline.score is not None and (self.is_checked or self.is_vouched_for)


@dataclass(frozen=True)
class Attached:
    """All that is attached to a run. results: the one with the most images first. damaged: the names of other files."""

    results: Sequence[Attachment] = ()
    damaged: Sequence[str] = ()

    def leading(self, model: ScoredModel) -> Attachment | None:
        """Return the best evidence on a model, which is its largest result on unseen images."""
        return next((one for one in self.results if one.model == model and one.is_unseen), None)


NOTHING = Attached()


def save(attachment: Attachment, source: Path, run: Path) -> None:
    """Store it in the folder of a run, in place of a result of the same model on that source. Raises ConfigError."""
    key = sha256(attachment.model.model_dump_json().encode() + bytes(source.resolve())).hexdigest()[:16]
    with files.os_errors(ConfigError, f"cannot write into {run / FOLDER}"):
        (run / FOLDER).mkdir(exist_ok=True)
        files.write_whole(run / FOLDER / f"{key}.json", attachment.model_dump_json(indent=2).encode())


def attached_to(run: Path) -> Attached:
    """Return what the folder of a run holds. Raises ConfigError."""
    stored = sorted((run / FOLDER).glob("[!.]*.json")) if is_dir(run / FOLDER) else []
    read = {file.name: _read(file) for file in stored}
    results = sorted(filter(None, read.values()), key=lambda attachment: -attachment.evaluation.headline.images)
    return Attached(results, [name for name, attachment in read.items() if attachment is None])


def _read(file: Path) -> Attachment | None:
    try:
        return Attachment.model_validate_json(files.read_whole(file, LARGEST))
    except OSError, ValidationError:
        return None
