"""Takes what only serves the training out of results that still hold it, for `quorate delete --keep-result`.

Imports torch only to rewrite a file.
"""

import json
from contextlib import suppress
from pathlib import Path

from quorate.infra.disk import files
from quorate.infra.disk.file_status import matching
from quorate.infra.formats.safetensors_header import read_names_and_metadata
from quorate.orchestrator.storage import run_folder
from quorate.orchestrator.storage.kept_versions import LARGEST
from quorate.schemas.delivery import for_predicting
from quorate.schemas.errors import CodecError
from quorate.schemas.site_records import KeptEvaluation
from quorate.workers.governance import _run_files
from quorate.workers.governance.kept_results import FACTS, worth_keeping


def untrimmed(run: str, private: Path | None) -> list[Path]:
    """Return the run's files in `runs/` and in a site's private folder that hold more than predicts. No link counts."""
    folders = [run_folder.FOLDER / run, *matching(run_folder.FOLDER, f"{run}@*")]
    names = (run_folder.ADAPTER, run_folder.BEST)
    found = [folder / name for folder in folders if files.is_folder(folder) for name in names]
    found += _run_files.kept_models(private, run) if private else []
    return [file for file in found if not file.is_symlink() and _has_more(file)]


def trim(file: Path) -> None:
    """Rewrite one of these files, completely or not at all. Raises OSError, ConfigError, CodecError."""
    from quorate.compute.tensors import pack, unpack  # noqa: PLC0415
    from quorate.learning.inference.adapter_file import read_adapter, serialise  # noqa: PLC0415

    mode = file.stat().st_mode
    fields = read_names_and_metadata(file)[1]
    if FACTS in fields:
        data = pack(worth_keeping(_method(fields), unpack(files.read_whole(file, LARGEST))), fields)
    else:
        adapter = read_adapter(file).for_predicting()
        data = serialise(adapter.facts, adapter.tensors)
    files.write_whole(file, data)
    file.chmod(mode)


def _has_more(file: Path) -> bool:
    with suppress(OSError, CodecError, KeyError, TypeError, ValueError):
        names, fields = read_names_and_metadata(file)
        select = worth_keeping if FACTS in fields else for_predicting
        return len(select(_method(fields), dict.fromkeys(names))) < len(names)
    return False


def _method(fields: dict[str, str]) -> str:
    if FACTS in fields:
        return KeptEvaluation.model_validate_json(fields[FACTS]).setting.experiment.method.name
    return str(json.loads(fields["method"])["name"])
