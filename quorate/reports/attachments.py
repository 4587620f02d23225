"""The results of `evaluate` that were attached to a run. Each is a file in the folder `evaluations` of the run."""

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


def save(attachment: Attachment, source: Path, run: Path) -> None:
    """Store it in the folder of a run, in place of a result of the same model on that source. Raises ConfigError."""
    key = sha256(attachment.model.model_dump_json().encode() + bytes(source.resolve())).hexdigest()[:16]
    with files.os_errors(ConfigError, f"cannot write into {run / FOLDER}"):
        (run / FOLDER).mkdir(exist_ok=True)
        files.write_whole(run / FOLDER / f"{key}.json", attachment.model_dump_json(indent=2).encode())


def attached_to(run: Path) -> list[Attachment]:
    """Those in the folder of a run, the one with the most images first. Raises ConfigError."""
    stored = sorted((run / FOLDER).glob("[!.]*.json")) if is_dir(run / FOLDER) else []
    return sorted(map(_read, stored), key=lambda attachment: -attachment.evaluation.headline.images)


def _read(file: Path) -> Attachment:
    try:
        return Attachment.model_validate_json(files.read_whole(file, LARGEST))
    except OSError, ValidationError:
        raise ConfigError(f"cannot read the evaluation {file}", hint="delete it, and attach it again") from None
