"""Attaches a result of `evaluate` to the run whose model it has scored."""

from pathlib import Path

from quorate.infra.terminal.formatting import path_text
from quorate.orchestrator.storage import run_folder
from quorate.orchestrator.storage.journal import read_ends
from quorate.orchestrator.storage.snapshots import is_snapshot
from quorate.reports import attachments
from quorate.reports.attachments import Attachment
from quorate.schemas.advice import Flag, advise
from quorate.schemas.errors import ConfigError
from quorate.schemas.events import StartedEvent, first
from quorate.schemas.scores._scored import Evaluation
from quorate.schemas.scores.retrieval_evaluation import RetrievalEvaluation
from quorate.use.description import scored_model
from quorate.use.open_model import Opened


def folder_for(opened: Opened) -> Path:
    """Return the folder of the model's run. Raises ConfigError if the model is from elsewhere."""
    folder = opened.file.parent
    events = read_ends(folder) if run_folder.is_of_run_folder(opened.file) else []
    if not events or is_snapshot(events) or first(events, StartedEvent).site:
        hint = advise("name a finished run in {}/, with {} or without", run_folder.FOLDER, Flag("best"))
        raise ConfigError(f"cannot attach a result to {opened.name}, which is not from a run's folder", hint=hint)
    return folder


def attach(found: Evaluation | RetrievalEvaluation, opened: Opened, source: Path, run: Path) -> str:
    """Store the result in the folder `run`, and return a note on where reports show it. Raises ConfigError."""
    name = path_text(source.resolve().name)
    model = scored_model(opened.adapter, opened.file, opened.wanted)
    attachment = Attachment(model=model, images=name, is_vouched_for=found.is_vouched_for, evaluation=found)
    attachments.save(attachment, source, run)
    said = f"attached to run {opened.run}"
    if attachment.is_unseen:
        return f"{said}; the reports of this model begin with the largest such result"
    if found.headline.score is None:
        return f"{said}, without a score, because {found.headline.reason}"
    cure = advise("if you know that it has not, repeat this with {}", Flag("unseen"))
    return advise("{}, but only listed there, because the model may have seen these images; {}", said, cure)
