"""The baseline for differential privacy per image: Opacus on the pooled features of a run."""

import io
import json
from pathlib import Path
from typing import Any

import torch

from benchmarks.peers import environments
from benchmarks.photos import opacus_job
from quorate.infra.disk.files import write_whole
from quorate.schemas.base import canonical, digest

OPACUS = environments.Peer("opacus", "1.6.0", torch=True)


def result_of(data: dict[str, Any], folder: Path) -> Any:
    """What the job makes of the data. The folder keeps that, so an interrupted measurement does not tune again."""
    python, saved = environments.python_of(OPACUS, folder), io.BytesIO()
    torch.save(data, saved)
    name = digest(saved.getvalue() + Path(opacus_job.__file__).read_bytes())
    given, result = (folder / OPACUS.folder / f"{name}.{ending}" for ending in ("pt", "json"))
    if not result.exists():
        given.write_bytes(saved.getvalue())
        write_whole(result, canonical(environments.ran(python, "-m", opacus_job.__name__, given)))
        given.unlink()
    return json.loads(result.read_bytes())
