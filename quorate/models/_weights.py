"""Reads files of weights of any origin, and gives their tensors the names that open_clip uses.

The numbers stay on disk until they are used. Code in a file is never run.
"""

import re
import zipfile
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import torch
from safetensors import SafetensorError, safe_open
from safetensors.torch import load_file

from quorate.compute.tensors import Tensors
from quorate.infra.disk.file_status import is_file
from quorate.models._model_files import one_line
from quorate.models._transformers_names import for_open_clip
from quorate.schemas.errors import ConfigError, WeightsUnavailable

MAX_SIZE = 16 * 2**30
"""Bytes of a weights file."""

HINT = "give a local file or folder: model.backbone.params.weights"
DOWNLOAD_AGAIN = "download the file again, or use another: model.backbone.params.weights"

SCALE = "logit_scale"
"""A tensor of every CLIP. Its prefix in a checkpoint is that of all tensors of the CLIP."""

TABLE, ROWS, TOKENS = (f"token_embedding.{part}" for part in ("weight", "rows", "tokens"))
"""The token table; some of its rows, and the tokens that they belong to."""

FILTER_DIMENSIONS = 4
"""Of the weights of a convolution, with which an image tower begins."""

OF_TRANSFORMERS = ("text_model.", "vision_model.")
FOR_TRANSFORMERS = "made for Hugging Face's transformers, and useless without their config.json"
FOR_OPEN_CLIP = "take the open_clip_* files of the same model, or its tag: model.backbone.params.pretrained"

STATE_KEYS = ("state_dict", "model_state_dict", "model")
"""Where training scripts keep the tensors in a checkpoint."""

WRAPPERS = r"^(module\.|_orig_mod\.)+"
"""What DataParallel and torch.compile put before the names."""

ARRAYS = (".npz", ".npy")
"""Endings of big_vision's files, which open_clip reads itself."""

TEXTS = (
    (r"version https://git-lfs", "a Git LFS pointer, which only names the real file", "fetch that one: git lfs pull"),
    (r"(?i)<(!doctype html|html)", "a web page", "sign in to the website, and download the file itself"),
    (r"", "a text", DOWNLOAD_AGAIN),
)
"""Texts that were saved instead of weights: how they begin, what they are, and the cure."""


def no_text_tower(weights: Path) -> ConfigError:
    """The error for a model that encodes only images."""
    return WeightsUnavailable(
        f"weights {weights}: this model has no text tower, so it is no CLIP",
        hint="set model.backbone.name: image_model, with `repo` or `weights` in its params",
        public="the backbone has no text tower (set model.backbone.name: image_model)",
    )


@contextmanager
def as_unavailable() -> Iterator[None]:
    """Raise WeightsUnavailable in place of a plain ConfigError, so that callers may try other weights."""
    try:
        yield
    except ConfigError as e:
        if type(e) is not ConfigError:  # callers tell its kinds apart
            raise
        raise WeightsUnavailable(e.message, hint=e.hint) from e


def inspect(weights: Path) -> None:
    """Refuse a file that is missing, too large or plainly not weights, before it is read. Raises ConfigError."""
    try:
        size = weights.stat().st_size
        if not is_file(weights) or size == 0 or size > MAX_SIZE:
            raise ConfigError(f"weights {weights}: not a file of 1 to {MAX_SIZE} bytes ({size})", hint=HINT)
        _refuse_text(weights)
        if _is_safetensors(weights):
            with safe_open(weights, framework="pt") as f:
                f.keys()
        elif zipfile.is_zipfile(weights) and weights.suffix not in ARRAYS:
            _refuse_other_archives(weights)
    except OSError as e:
        raise ConfigError(f"weights {weights}: {e.strerror or e}", hint=HINT) from None
    except SafetensorError as e:
        raise ConfigError(f"weights {weights}: not a safetensors file: {one_line(e)}", hint=DOWNLOAD_AGAIN) from None


def read(weights: Path, *, of_transformers: bool = False) -> Tensors:
    """The tensors of the one CLIP in a file, named as in open_clip's own checkpoints. Raises ConfigError.

    A dictionary around the state dict is removed, and so are prefixes such as `module.` or `_orig_mod.`.
    of_transformers: the file has the names of transformers, and its config is known.
    """
    if of_transformers:
        return _read(weights, lambda found: for_open_clip(dict(_tensors(found))))
    return _read(weights, lambda found: _only_clip(weights, found))


def read_any(weights: Path) -> Tensors:
    """The tensors of any model, without a dictionary around them or a prefix of their names. Raises ConfigError."""
    return _read(weights, _unwrapped)


def _unwrapped(found: Any) -> Tensors:
    inner = next((found[key] for key in STATE_KEYS if isinstance(found.get(key), Mapping)), found)
    return {re.sub(WRAPPERS, "", name): tensor for name, tensor in _tensors(inner)}


def _read(weights: Path, select: Callable[[Any], Tensors]) -> Tensors:
    try:
        if _is_safetensors(weights):
            return select(load_file(weights))
        return select(torch.load(weights, "cpu", weights_only=True, mmap=zipfile.is_zipfile(weights)))
    except ConfigError:
        raise
    except Exception as e:  # pickle, zip and torch raise all kinds of errors
        raise _unreadable(weights, e) from None


def _unreadable(weights: Path, error: Exception) -> ConfigError:
    if held := re.search(r"GLOBAL (\S+)", str(error)):
        return ConfigError(
            f"weights {weights}: they hold Python objects ({held[1]}), which could run code and are not loaded",
            hint="if you trust the file, save only its tensors: torch.save(model.state_dict(), FILE)",
        )
    if "not in the zipfile format" in str(error):
        return ConfigError(
            f"weights {weights}: damaged, or not weights, or in the old format that torch refuses since 2.16",
            hint="download the file again, or load it with torch 2.15 and write it anew with torch.save",
        )
    return ConfigError(f"weights {weights}: damaged, or not weights: {one_line(error)}", hint=DOWNLOAD_AGAIN)


def with_whole_table(tensors: Tensors, size: int) -> Tensors:
    """The tensors with a token table of `size` rows, where a bundled CLIP has only those of the tokens that it knows.

    The other rows are zero.
    """
    if ROWS not in tensors:
        return tensors
    rows, tokens = tensors[ROWS], tensors[TOKENS].long()
    table = rows.new_zeros(size, rows.shape[1]).index_copy(0, tokens, rows)
    return {name: t for name, t in tensors.items() if name not in (ROWS, TOKENS)} | {TABLE: table}


def _is_safetensors(weights: Path) -> bool:
    """By the ending, or by the content: eight bytes of length, then JSON."""
    with weights.open("rb") as f:
        return weights.suffix == ".safetensors" or f.read(9)[5:] == b"\0\0\0{"


def _refuse_text(weights: Path) -> None:
    """Refuse a text, such as a server's error page that was saved under the file's name. Raises ConfigError."""
    with weights.open("rb") as f:
        start = f.read(64).removeprefix(b"\xef\xbb\xbf").strip()
    if not start.isascii() or not all(byte >= ord(" ") or chr(byte).isspace() for byte in start):
        return
    text = start.decode()
    what, cure = next((what, cure) for pattern, what, cure in TEXTS if re.match(pattern, text))
    raise ConfigError(f"weights {weights}: {what} ({one_line(text)[:40]!r}), not weights", hint=cure)


def _refuse_other_archives(weights: Path) -> None:
    """Refuse archives without weights, and TorchScript such as OpenAI's own files. Raises ConfigError."""
    try:
        with zipfile.ZipFile(weights) as archive:
            names = archive.namelist()
    except zipfile.BadZipFile, NotImplementedError, ValueError:
        return  # torch will report what is wrong
    if any("/code/" in name for name in names):
        hint = "use them as safetensors, or by their tag: model.backbone.params.pretrained"
        raise ConfigError(f"weights {weights}: TorchScript, which holds code", hint=hint)
    if not any(name.endswith("data.pkl") for name in names):
        raise ConfigError(f"weights {weights}: an archive of other files", hint="unpack it, and name the file in it")


def _only_clip(weights: Path, found: Any) -> Tensors:
    """The tensors of the one CLIP in a checkpoint, without the prefix of their names. Raises ConfigError."""
    if isinstance(found, Mapping) and isinstance(found.get("state_dict"), Mapping):
        found = found["state_dict"]
    tensors = dict(_tensors(found))
    has_filters = any(tensor.dim() == FILTER_DIMENSIONS for tensor in tensors.values())
    if has_filters and not any(re.search(f"text|token_embedding|word_embedding|{SCALE}", name) for name in tensors):
        raise no_text_tower(weights)
    if any(name.startswith(OF_TRANSFORMERS) for name in tensors):
        raise ConfigError(f"weights {weights}: {FOR_TRANSFORMERS}", hint="name the folder that holds both")
    prefixes = [name.removesuffix(SCALE) for name in tensors if f".{name}".endswith(f".{SCALE}")]
    if "" in prefixes:
        return tensors
    if len(prefixes) != 1:
        why = f"several CLIPs ({', '.join(prefixes[:5])})" if prefixes else f"no CLIP, because there is no {SCALE}"
        hint = "save the state dict of a single CLIP: torch.save(model.state_dict(), FILE)"
        raise ConfigError(f"weights {weights}: {why} among {len(tensors)} tensors", hint=hint)
    return {name.removeprefix(prefixes[0]): t for name, t in tensors.items() if name.startswith(prefixes[0])}


def _tensors(found: Any) -> Iterator[tuple[str, torch.Tensor]]:
    """Tensors by name. Those of an inner dictionary get its name as a prefix."""
    for name, value in found.items() if isinstance(found, Mapping) else ():
        for inner, tensor in value.items() if isinstance(value, Mapping) else [("", value)]:
            if isinstance(tensor, torch.Tensor):
                yield f"{name}.{inner}" if inner != "" else str(name), tensor
