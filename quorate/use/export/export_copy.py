"""Exports an export again, where the run is not at hand: to add an ONNX model, or to drop what does not predict."""

import shutil
from pathlib import Path

from quorate.infra.disk.file_status import exists, is_dir, is_file
from quorate.learning.inference.adapter_file import read_adapter, serialise
from quorate.learning.inference.classifier import attached
from quorate.learning.inference.onnx_model import TEXT_SIDE
from quorate.models import _folder
from quorate.models._model_files import TOKENIZER
from quorate.orchestrator.storage import run_folder
from quorate.reports._protection import EXACT_AT_SITE
from quorate.schemas.errors import ConfigError
from quorate.use.description import CONFIG
from quorate.use.export.model_card import onnx_content
from quorate.use.export.onnx_files import ONNX, write_onnx
from quorate.use.export.tuned_files import HEAD, PEFT
from quorate.use.open_model import Opened

CARD = "README.md"
PARTS = (
    *(CARD, "load.py", "config.json", run_folder.ADAPTER, "adapter.pt2", "flags.pt2", "encoder.py"),
    *("vectors.py", "text_side.pt2", "towers.py", "decoding", "backbone", "visitors", "clients"),
)
"""What an export may hold. Other files in its folder are the user's, and must not be passed on with it."""
TUNED_PARTS = (
    *(_folder.CONFIG, _folder.WEIGHTS, HEAD, PEFT, "text_tower", *TOKENIZER),
    *("vocab.txt", "merges.txt", "added_tokens.json", "special_tokens_map.json", "sentencepiece.bpe.model"),
)
"""The further parts of an export with a tuned tower. The last ones are those of other tokenizers."""
ONNX_PARTS = (ONNX, f"{ONNX}.data", TEXT_SIDE)
ONNX_ROW = f"| `{ONNX}` |"


def copy_export(opened: Opened, to: Path, *, onnx: bool, single_output: bool) -> str:
    """Copy the files of the export. Returns notes for the user, such as the card's on exact figures.

    Raises ConfigError if its card would not describe the copy.
    """
    source, facts = opened.file.parent, opened.adapter.facts
    is_export = opened.file.name == run_folder.ADAPTER and all(is_file(source / name) for name in (CARD, "load.py"))
    if not is_export or facts != run_folder.checked_adapter(opened.file).facts:
        hint = f"export its run, {run_folder.FOLDER}/{opened.run}"
        raise ConfigError(f"a new model card needs the report of the run, which is not beside {opened.file}", hint=hint)
    if to.resolve().is_relative_to(source.resolve()):
        raise ConfigError(f"{to} is inside the export", hint="name a folder beside it")
    names = (*PARTS, *(TUNED_PARTS if opened.classifier.tuned_tower else ()), *(() if onnx else ONNX_PARTS))
    with run_folder.atomic_folder(to) as part:
        for path in filter(exists, (source / name for name in names)):
            copy = shutil.copytree if is_dir(path) else shutil.copyfile
            copy(path, part / path.name)
        for file in sorted(part.rglob(run_folder.ADAPTER)):
            _trim(file, opened, part / CARD)
        if onnx:
            difference = write_onnx(opened, part, single_output=single_output)
            flags = () if single_output else opened.classifier._flags.names
            _add_row(part / CARD, f"{ONNX_ROW} {onnx_content(facts, flags, difference)} |")
    notes = [EXACT_AT_SITE] if EXACT_AT_SITE.encode() in (to / CARD).read_bytes() else []
    if opened.classifier.tuned_tower and not exists(to / _folder.WEIGHTS):
        notes.append(f"{source} has no files for open_clip or PEFT; to get them, export its run, {opened.run}")
    return "\n".join(notes)


def _trim(file: Path, opened: Opened, card: Path) -> None:
    """Write a model of the copy anew, if it has tensors that only serve the training. Its program has them too."""
    whole = read_adapter(file)
    if (needed := whole.for_predicting()) is whole:
        return
    file.write_bytes(serialise(needed.facts, needed.tensors))
    model = attached(needed, opened.classifier.features, opened.wanted.plugins)
    file.with_name("adapter.pt2").write_bytes(model.program())
    for text in filter(is_file, (file.with_name(CONFIG), card)):
        text.write_bytes(text.read_bytes().replace(whole.facts.sha256.encode(), needed.facts.sha256.encode()))


def _add_row(card: Path, row: str) -> None:
    """Put the row into the card's table of files, in place of an earlier one."""
    lines = [line for line in card.read_text(encoding="utf-8").splitlines() if not line.startswith(ONNX_ROW)]
    place = next((i + 1 for i, line in enumerate(lines) if line.startswith("| `load.py` |")), len(lines))
    card.write_text("\n".join([*lines[:place], row, *lines[place:], ""]), encoding="utf-8")
