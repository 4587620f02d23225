"""Runs the load.py of an export on drawn pictures, and compares its answers with those of `quorate predict`.

It does the same with vectors.py, and with the model card's code for a tuned tower in open_clip. With `precision: bf16`
or `fp16`, it only checks that the programs run. It does not run those in `visitors/` and `clients/`.
"""

import io
import json
import re
import sys
import warnings
from collections.abc import Iterator
from contextlib import contextmanager, redirect_stderr, redirect_stdout
from importlib.util import find_spec
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

import torch
from PIL import Image

from quorate.compute.device import CPU
from quorate.data.encoding.backbone_input import read_input
from quorate.data.shapes import generator
from quorate.data.shapes.styles import PAINTERS
from quorate.data.shapes.things import THINGS
from quorate.learning.inference.classifier import Classifier
from quorate.learning.inference.onnx_model import TOLERANCE
from quorate.models import _export
from quorate.models._clip import Clip
from quorate.models._model_files import one_line
from quorate.schemas.errors import ConfigError
from quorate.use.description import CONFIG
from quorate.use.export import tuned_files

PICTURES = 3
TEXTS = ("a drawing", "a photograph")
"""What a model that was trained on captions chooses from."""

VECTORS = "vectors.py"
TUNED = "the tuned tower in open_clip"

COPIED = re.compile(r"decoding|encoder|towers|export_[0-9a-f]{16}")
"""The names under which the card's code and load.py import the modules of their folder."""


def check(folder: Path, model: Classifier) -> None:
    """Raises ConfigError if the program in this folder fails, or gives other probabilities than the model."""
    texts = TEXTS if model.facts.objective == "captions" else ()
    if texts and find_spec("transformers") is None:  # load.py may need it for its tokenizer, and says so
        return
    with TemporaryDirectory(prefix="quorate-") as temporary:
        files = _draw(Path(temporary))
        expected = _expected(model.among(texts), files)
        _compare("load.py", _answers(folder / "load.py", files, texts), expected, model)
        if texts:
            vectors = torch.cat([_expected(model, files) / model.features.scale(), model.embed_texts(texts)])
            _compare(VECTORS, _vectors(folder / VECTORS, files, texts), vectors, model)
        if code := tuned_files.program(model):
            _compare(TUNED, _answer_of_card(code, folder, files[0]), expected[:1], model)


def _compare(program: str, found: torch.Tensor, expected: torch.Tensor, model: Classifier) -> None:
    difference = float((found - expected).abs().max())
    backbone = model.features.backbone
    is_exact = not isinstance(backbone, Clip) or backbone.checkpoint.precision == "fp32"  # as the program is
    if is_exact and not difference <= TOLERANCE:
        how = f"by {difference:.2g} in a {'vector' if program == VECTORS else 'probability'}"
        message = f"{program} differs from `quorate predict` {how}, so nothing is exported"
        raise ConfigError(message, hint="an export needs a backbone that prepares and encodes images as open_clip does")


@torch.no_grad()
def _expected(model: Classifier, files: list[Path]) -> torch.Tensor:
    """The probabilities of `predict`. If it uses a GPU, bf16 or int8, those that it gives on a CPU in float32."""
    backbone = model.features.backbone
    if backbone.device == CPU and not backbone.image_variant:
        return torch.stack([row for row in model.classify(files) if isinstance(row, torch.Tensor)])
    images = torch.stack([read_input(file, backbone)[1] for file in files])
    x = _export.ImageEncoder(backbone, model._blocks)(images) if model.module.cached else images
    probabilities: torch.Tensor = model.module.cpu()(x)
    return probabilities


def _draw(folder: Path) -> list[Path]:
    files = [folder / f"{number}.png" for number in range(PICTURES)]
    for file, style, thing in zip(files, PAINTERS, THINGS, strict=False):
        Image.fromarray(generator.image(0, style, thing, 0)).save(file)
    return files


def _answers(program: Path, files: list[Path], texts: tuple[str, ...]) -> torch.Tensor:
    """The program's probabilities for each file. It runs in this process, because a new one needs ten seconds."""
    options = [word for text in texts for word in ("--text", text)]
    with _as_a_program(program.name, [str(program), str(files[0]), *options]):
        classify = _run(program)["classify"]
        return torch.tensor([classify(file) for file in files])


def _vectors(program: Path, files: list[Path], texts: tuple[str, ...]) -> torch.Tensor:
    """The program's vectors of the files, and then those of the texts."""
    with _as_a_program(program.name, [""]):
        names = _run(program)
        return torch.cat([torch.tensor(names["embed_images"](files)), torch.tensor(names["embed_texts"](texts))])


def _run(program: Path) -> dict[str, Any]:
    names: dict[str, Any] = {"__file__": str(program), "__name__": program.stem}
    exec(compile(program.read_text(encoding="utf-8"), program.name, "exec"), names)
    return names


@torch.no_grad()
def _answer_of_card(code: str, folder: Path, file: Path) -> torch.Tensor:
    """The probabilities (1, K) of the card's code."""
    config = json.loads((folder / CONFIG).read_bytes())
    with _as_a_program(TUNED, [""]), Image.open(file) as image:
        sys.path.insert(0, str(folder))
        names: dict[str, Any] = {"torch": torch, "folder": folder, "image": image, "config": config}
        exec(code, names)
    probabilities: torch.Tensor = names["probabilities"]
    return probabilities


@contextmanager
def _as_a_program(name: str, arguments: list[str]) -> Iterator[None]:
    """Give a program its arguments and hide its output. Afterwards this process is as it was. Raises ConfigError."""
    before = sys.argv, sys.path[:], sys.meta_path[:], sys.dont_write_bytecode
    hidden, output = _take_copied_modules(), io.TextIOWrapper(io.BytesIO(), encoding="utf-8")
    sys.argv, sys.dont_write_bytecode = arguments, True
    try:
        with (
            redirect_stdout(output),
            redirect_stderr(output),
            warnings.catch_warnings(action="ignore"),
            torch.random.fork_rng(devices=[]),
        ):
            yield
    except (Exception, SystemExit) as e:  # torch and open_clip raise dozens of kinds
        hint = "try pip install --upgrade torch open_clip_torch"
        raise ConfigError(f"{name} fails, so nothing is exported: {one_line(e)}", hint=hint) from e
    finally:
        sys.argv, sys.path[:], sys.meta_path[:], sys.dont_write_bytecode = before
        _take_copied_modules()
        sys.modules.update(hidden)


def _take_copied_modules() -> dict[str, Any]:
    """Remove the imported modules with the names of an export's, and return them."""
    return {name: sys.modules.pop(name) for name in list(sys.modules) if COPIED.fullmatch(name.partition(".")[0])}
