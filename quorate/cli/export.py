"""`quorate export`: the result of a run as a folder for open_clip."""

from pathlib import Path
from typing import Any

import click

from quorate.api.starting_message import print_starting
from quorate.cli.options import FILE
from quorate.cli.result_options import MODEL, result_folder
from quorate.infra import logs
from quorate.infra.disk.file_status import is_dir
from quorate.infra.libraries import loading_torch
from quorate.infra.terminal.formatting import print_lines, stdout
from quorate.orchestrator.storage.model_lookup import Wanted


@click.command()
@click.argument("run")
@click.option("--to", required=True, type=FILE, metavar="DIR", help="The new folder.")
@click.option("--onnx", is_flag=True, help="Also write model.onnx, and check it with onnxruntime.")
@click.option("--single-output", is_flag=True, help="With --onnx: only the probabilities, without the flags.")
@MODEL
def export(run: str, to: Path, *, onnx: bool, single_output: bool = False, **choice: Any) -> None:
    """Write the result of RUN into a folder that needs open_clip but not Quorate, with a model card.

    RUN can also be an export, to add an ONNX model; files that you have added to it are not copied. For a personal
    model in ONNX, add --owner.

    The export fails if a probability of the ONNX model differs from torch's by more than 0.005. The same limit applies
    to load.py, but only if the backbone's precision is fp32.
    """
    print_starting(None)
    with loading_torch():
        from quorate.models._model_files import read_json  # noqa: PLC0415
        from quorate.orchestrator.monitoring._encoding_status import status_line  # noqa: PLC0415
        from quorate.use.export import bundle  # noqa: PLC0415

    logs.setup("error")
    with result_folder(wanted := Wanted(run, **choice)) as found, status_line("writing and checking the export"):
        notes = bundle.export_file(found.file, wanted, to, onnx=onnx, single_output=single_output)
    holds = f"{to}/ holds {', '.join(sorted(p.name for p in to.iterdir()))}"
    backbone = to / "backbone"
    needs_transformers = is_dir(backbone / "text_tower") or "model_type" in read_json(backbone / "config.json")
    libraries = "torch, open_clip and transformers" if needs_transformers else "torch and open_clip"
    use = f"`python {to / 'load.py'} IMAGE_OR_FOLDER...` needs only {libraries}"
    print_lines(stdout(), "\n".join([holds, *notes.splitlines(), use]), wrap=True)
