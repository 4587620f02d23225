"""Finds a CLIP in a folder in open_clip's `local-dir:` form: open_clip_config.json beside one file of weights."""

import hashlib
from pathlib import Path
from typing import Annotated, Any, Literal

from pydantic import BaseModel, ConfigDict, Field, PositiveInt, ValidationError

from quorate.infra.disk.files import read_whole
from quorate.models._build import Checkpoint
from quorate.models._model_files import MAX_TOKENIZER_SIZE
from quorate.models._weights import HINT, no_text_tower
from quorate.schemas.errors import ConfigError

CONFIG = "open_clip_config.json"
WEIGHTS = "open_clip_model.safetensors"
"""The file that open_clip uses if there are several."""

MAX_CONFIG_SIZE = 2**20

Three = Annotated[tuple[float, float, float], Field(strict=False)]
Spread = Annotated[float, Field(gt=0)]


class _Read(BaseModel):
    model_config = ConfigDict(frozen=True, extra="ignore", allow_inf_nan=False, strict=True)


class _Model(_Read):
    """The keys that every architecture of open_clip has. Others are allowed."""

    model_config = ConfigDict(extra="allow")
    embed_dim: PositiveInt
    vision_cfg: dict[str, Any]
    text_cfg: dict[str, Any]
    quick_gelu: bool = False


class _Preprocess(_Read):
    mean: Three | None = None
    std: Annotated[tuple[Spread, Spread, Spread], Field(strict=False)] | None = None
    interpolation: Literal["bicubic", "bilinear", "random"] | None = None
    resize_mode: Literal["shortest", "longest", "squash"] | None = None
    fill_color: int | None = None


class _Config(_Read):
    model_cfg: _Model
    preprocess_cfg: _Preprocess = _Preprocess()


def find(folder: Path) -> Checkpoint:
    """The checkpoint in a folder, with the architecture and preprocessing of its config. Raises ConfigError.

    The preprocessing has only what the config sets, and no image size, which belongs to the architecture.
    """
    config = _read(folder / CONFIG)
    architecture = config.model_cfg.model_dump()
    text = config.model_cfg.text_cfg
    if (text.get("tokenizer_kwargs") or {}).get("trust_remote_code"):
        raise ConfigError(f"{folder / CONFIG} wants to run code of its own (trust_remote_code)", hint="remove it")
    if text.get("hf_tokenizer_name"):
        architecture["tokenizer"] = _tokenizer(folder)
    preprocess = config.preprocess_cfg.model_dump(exclude_none=True)
    return Checkpoint(f"local-dir:{folder.absolute()}", _weights(folder), architecture, preprocess)


def _read(path: Path) -> _Config:
    try:
        return _Config.model_validate_json(read_whole(path, MAX_CONFIG_SIZE))
    except OSError as e:
        raise ConfigError(f"weights {path.parent}: {CONFIG}: {e.strerror}", hint=HINT) from None
    except ValidationError as e:
        first = e.errors()[0]
        where = ".".join(str(part) for part in first["loc"])
        if (where, first["type"]) == ("model_cfg.text_cfg", "missing"):
            raise no_text_tower(path.parent) from None
        raise ConfigError(f"{path}: {where}{': ' if where else ''}{first['msg'][:200]}", hint=HINT) from None


def _weights(folder: Path) -> Path:
    """The file that open_clip will load. Raises ConfigError if there is none, or it could be one of several."""
    found = sorted(p for ending in ("safetensors", "bin", "pth") for p in folder.glob(f"*.{ending}"))
    if folder / WEIGHTS in found:
        return folder / WEIGHTS
    if len(found) != 1:
        names = ", ".join(p.name for p in found[:5]) or "none"
        raise ConfigError(f"weights {folder}: need one .safetensors, .bin or .pth file (found: {names})", hint=HINT)
    return found[0]


def _tokenizer(folder: Path) -> str:
    """Hex sha256 of all files that the tokenizer may use, because others give other tokens. Raises ConfigError."""
    files = sorted(p for ending in ("json", "txt", "model") for p in folder.glob(f"*.{ending}") if p.name != CONFIG)
    lines = "".join(f"{path.name} {file_hash(path)}\n" for path in files)
    return hashlib.sha256(lines.encode()).hexdigest()


def file_hash(path: Path) -> str:
    """Hex sha256 of a file of a tokenizer. Raises ConfigError."""
    try:
        return hashlib.sha256(read_whole(path, MAX_TOKENIZER_SIZE)).hexdigest()
    except OSError as e:
        raise ConfigError(f"weights {path.parent}: {path.name}: {e.strerror}", hint=HINT) from None
