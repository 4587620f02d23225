"""Any CLIP of the open_clip library, from a published tag, a local file or a local folder.

This module finds the weights and checks their activation; `_clip` uses them.
"""

import operator
from collections.abc import Mapping
from dataclasses import replace
from pathlib import Path
from typing import Any, Literal, Self, cast

from pydantic import Field, model_validator

from quorate.infra import settings
from quorate.infra.disk.file_status import exists, is_dir
from quorate.models import _downloads, _folder, _local_copies, _model_files, _transformers
from quorate.models._build import Checkpoint, Precision, library
from quorate.models._bundled import MEAN, STD
from quorate.models._clip import Clip
from quorate.models._fit import FitParameter, with_fit
from quorate.models._input_size import with_size
from quorate.models._model_files import cached_file
from quorate.models._open_clip_names import architecture_of, published_config, refuse_without_transformers, twin
from quorate.models._siglip import CPU_BATCH
from quorate.models._tower_shape import depth_and_width, needs_inspection
from quorate.models._weights import HINT
from quorate.schemas.base import Frozen
from quorate.schemas.errors import ConfigError, WeightsUnavailable

LOCAL = "local-dir:"

PREPROCESS = {
    "mode": "RGB", "mean": MEAN, "std": STD, "interpolation": "bicubic", "resize_mode": "shortest", "fill_color": 0,
}  # fmt: skip
"""The defaults of open_clip's PreprocessCfg. A run on cached features need not import open_clip for them."""

FULL_SIZE = 224
"""Pixels a side from which a model counts as large. Smaller ones are faster in large batches."""

BY_MACHINE = ("auto", "int8")
"""The precisions with weights in fp32, with which each machine chooses how it encodes images."""


class OpenClip(Clip):
    """A CLIP by its open_clip name and tag (downloaded once), or from a file or folder of your own."""

    class Params(Frozen):
        """model: open_clip's name, e.g. ViT-B-32. pretrained: one of its tags, e.g. laion2b_s34b_b79k.

        weights: a local file, safetensors or a state dict without pickled code, or a folder with open_clip_config.json
        (`local-dir:`), which needs no other parameter; without it the tag's file is downloaded. For a local file,
        images are preprocessed as for its tag, or as for OpenAI's models. quick_gelu: whether a file without a tag was
        trained with QuickGELU (OpenAI's, MetaCLIP's and some DFN's were). precision: of the computation in the towers.
        `auto` encodes images in bf16 where the processor or card has fast instructions for it, and is fp32 otherwise.
        `int8` is like `auto`, but an Intel or AMD processor encodes images in int8, which is faster still.
        repo: a CLIP or SigLIP of transformers on the Hugging Face hub, e.g. google/siglip-base-patch16-224, or
        NAME@REVISION. If you pin the revision that you already use, cached features and models stay valid.
        A folder that transformers has saved goes into `weights`. fit: `model.fit` sets it.
        size: the pixels of a side of the tower's input, a multiple of its patches; null is the size that it was trained
        with. A smaller one is faster, and a larger one shows smaller defects. All images are encoded again.
        reduced_decoding: decode a large JPEG at a half, a quarter or an eighth of its size, which is several times as
        fast and changes its feature slightly. It is on by default.
        inspect_tower: try out whether an image tower of timm, such as BiomedCLIP's, allows inner blocks and int8. A new
        simulation sets it where it matters. With `sites`, set it yourself.
        """

        model: str | None = None
        pretrained: str | None = None
        weights: Path | None = None
        quick_gelu: bool | None = None
        precision: Literal[Precision, "auto", "int8"] = "fp32"
        repo: str | None = None
        fit: FitParameter = None
        size: int | None = Field(default=None, ge=32, le=1024, exclude_if=operator.not_)
        reduced_decoding: bool = Field(default=False, exclude_if=operator.not_)
        inspect_tower: bool | None = Field(default=None, exclude_if=lambda inspect: inspect is None)

        @model_validator(mode="after")
        def _some_source(self) -> Self:
            if self.repo:
                if self.model or self.pretrained:
                    raise ValueError("`repo` describes its own model: leave out `model` and `pretrained`")
                return self
            if (self.model or "").startswith("hf-hub:") and self.weights is None:
                raise ValueError("instead of `hf-hub:`, run `hf download NAME --local-dir DIR` and set `weights: DIR`")
            local = (self.model or "").startswith(LOCAL)
            if not local and self.pretrained is None and self.weights is None:
                raise ValueError("give either `pretrained` (a tag) or `weights` (a local file or folder)")
            if self.model is None and self.weights is None:
                raise ValueError("give the `model` that the tag `pretrained` belongs to")
            if local and (self.weights is not None or not Path(str(self.model).removeprefix(LOCAL)).is_absolute()):
                raise ValueError("`local-dir:` needs an absolute path and no `weights`; or set `weights: FOLDER`")
            return self

    def __init__(self, params: Params) -> None:
        self.params = params

    @property
    def is_slow(self) -> bool:
        """A CPU encodes only a few images per second with a published model."""
        return True

    @property
    def _reduced_decoding(self) -> bool:
        return self.params.reduced_decoding

    @property
    def untrained(self) -> str:
        """A reason unless the weights are in fp32, the only precision for training."""
        precision, hint = self._precision, "set model.backbone.params.precision: fp32"
        return "" if precision == "fp32" else f"is in {precision} and can only be trained in fp32; {hint}"

    @property
    def _precision(self) -> Precision:
        """That of the weights."""
        return "fp32" if self.params.precision in BY_MACHINE else cast(Precision, self.params.precision)

    def find(self) -> Checkpoint:
        """The architecture and its weights, downloaded if necessary. Raises ConfigError."""
        found = self._locate()
        if self._precision != "fp32" and "multimodal_cfg" in found.architecture:
            raise ConfigError("open_clip computes CoCa only in fp32", hint="leave out model.backbone.params.precision")
        size = found.architecture["vision_cfg"].get("image_size", 224)
        preprocess = with_fit({"size": size} | PREPROCESS | found.preprocess, self.params.fit)
        batch = CPU_BATCH if isinstance(size, int) and size >= FULL_SIZE else found.cpu_batch
        found = replace(found, preprocess=preprocess, precision=self._precision, cpu_batch=batch)
        found = with_size(found, self.params.size)
        asked, inspects = self.params.precision, bool(self.params.inspect_tower)
        return replace(found, prefers_bf16=asked in BY_MACHINE, prefers_int8=asked == "int8", inspects_tower=inspects)

    def needs_inspection(self) -> bool:
        """Whether `inspect_tower` matters, as far as this machine's files tell. Downloads nothing."""
        architecture = self._local_architecture()
        return bool(architecture) and needs_inspection(architecture["vision_cfg"])

    def lacks_inner_blocks(self) -> bool:
        """Whether this machine's files show that the image tower has none, as for a ResNet. Downloads nothing."""
        architecture = self._local_architecture()
        if not architecture or needs_inspection(architecture["vision_cfg"]):
            return False
        return "multimodal_cfg" in architecture or depth_and_width(architecture["vision_cfg"], inspect=False) is None

    def _local_architecture(self) -> Mapping[str, Any]:
        """The architecture; empty if it needs a download."""
        model = self.params.model or ""
        try:
            if model and not model.startswith(LOCAL):
                return architecture_of(model)
            return self._locate().architecture if self.params.weights or model else {}
        except ConfigError, OSError:  # the first use of the weights reports it
            return {}

    def _locate(self) -> Checkpoint:
        model, where = self.params.model or "", self.params.weights
        if self.params.repo and where is None:  # other programs may have put open_clip's files into the same folder
            copy = _local_copies.find(settings.read().weights, self.params.repo)
            return self._in(copy.folder if copy else _downloads.repository(self.params.repo), of_transformers=True)
        folder = Path(model.removeprefix(LOCAL)) if model.startswith(LOCAL) else where
        if folder is None or (where is not None and not is_dir(folder)):
            return self._named(where)
        of_transformers = exists(folder / _model_files.CONFIG) and not exists(folder / _folder.CONFIG)
        return self._in(folder, of_transformers=of_transformers)

    def _in(self, folder: Path, *, of_transformers: bool) -> Checkpoint:
        found, params = _transformers.find(folder) if of_transformers else _folder.find(folder), self.params
        name = None if (params.model or "").startswith(LOCAL) else params.model
        published = published_config(name, params.pretrained) if name and params.pretrained else {}
        self._check_activation(str(folder), found.architecture, published, "the folder")
        if name:
            _refuse_other_sizes(folder, found.architecture, name)
        return found

    def _named(self, where: Path | None) -> Checkpoint:
        """A named architecture with the weights of a tag or a file, and the preprocessing of the tag."""
        if self.params.model is None:
            missing = "" if where and exists(where) else "it does not exist; "
            raise ConfigError(f"weights {where}: {missing}a file also needs `model`, its open_clip name", hint=HINT)
        name = self.params.model
        architecture = architecture_of(name)
        published = published_config(name, self.params.pretrained) if self.params.pretrained else {}
        if not published and self.params.quick_gelu is None:
            raise ConfigError(
                f"weights {where}: the file does not say which activation it was trained with",
                hint="add its tag (pretrained: ...), or quick_gelu: true (OpenAI's, MetaCLIP's) or false (most others)",
            )
        self._check_activation(name, architecture, published, str(where or "named"))
        preprocess = {k: v for k, v in published.items() if k in ("mean", "std", "interpolation", "resize_mode")}
        if where is None:
            refuse_without_transformers(name, architecture)
        found = where or _copy_of_tag(f"{name}:{self.params.pretrained}")
        found = found or _download(name, str(self.params.pretrained), published)
        return Checkpoint(name, found, architecture, preprocess, published=where is None)

    def _check_activation(self, name: str, config: dict[str, Any], published: dict[str, Any], weights: str) -> None:
        """Raise ConfigError if the tag or the user names another one, which would give wrong features and no error."""
        is_quick = {str(self.params.pretrained): bool(published.get("quick_gelu"))} if published else {}
        if self.params.quick_gelu is not None:
            is_quick[weights] = self.params.quick_gelu
        for source, quick in is_quick.items():
            if quick != bool(config.get("quick_gelu")):
                other, by_hand = twin(name), "set quick_gelu in an open_clip_config.json beside the weights"
                hint = f"use model: {other}" if other else by_hand
                raise ConfigError(f"the weights {source} were trained with another activation than {name}", hint=hint)


def _refuse_other_sizes(folder: Path, architecture: dict[str, Any], name: str) -> None:
    """Refuse a `model` beside a folder of another architecture. Raises ConfigError."""
    here, named = _sizes(architecture), _sizes(architecture_of(name))
    for size in sorted(here.keys() & named.keys()):
        if here[size] != named[size]:
            raise ConfigError(
                f"weights {folder}: {size} is {here[size]}, but {named[size]} in {name}",
                hint="leave out `model`, because the folder describes its own",
            )


def _sizes(architecture: dict[str, Any]) -> dict[str, Any]:
    """The values that two configs of the same architecture share, as far as they have them."""
    found = {"embed_dim": architecture.get("embed_dim"), "quick_gelu": bool(architecture.get("quick_gelu"))}
    for part in ("vision_cfg", "text_cfg"):
        values = {f"{part}.{key}": value for key, value in architecture.get(part, {}).items()}
        found |= {k: v for k, v in values.items() if type(v) in (int, float, list) or k.endswith("_model_name")}
    return found


def _published_files(name: str) -> tuple[list[str], list[Path]]:
    """The names of a model's revision, and its files, downloaded if necessary. Raises ConfigError.

    name: `OWNER/NAME`, `OWNER/NAME@REVISION` or `MODEL:TAG`.
    """
    if "/" in name:
        folder = _downloads.repository(name, _require_loadable)
        if not _model_files.is_image_model(_model_files.read_json(folder / _model_files.CONFIG)):
            _transformers.find(folder)  # a model that Quorate cannot load is not worth carrying
        revisions = dict.fromkeys([folder.name, name.partition("@")[2] or "main"])
        return list(revisions), _transformers.files_in(folder)
    model, _, tag = name.partition(":")
    architecture_of(model)
    return [], [_download(model, tag, published_config(model, tag))]


def _require_loadable(config: dict[str, Any], folder: Path) -> None:
    if not _model_files.is_image_model(config):
        _transformers.kind_of_clip(config, folder)


def _copy_of_tag(name: str) -> Path | None:
    copy = _local_copies.find(settings.read().weights, name)
    return copy.folder / next(iter(copy.record.files)) if copy else None


def _cached_tag(published: dict[str, Any]) -> Path | None:
    """The file that open_clip prefers, if the hub's cache has it. open_clip would ask the hub first."""
    repo, _, file = str(published.get("hf_hub") or "").rpartition("/")
    preferred = str(Path(file).with_suffix(".safetensors")) if file else _folder.WEIGHTS
    return cached_file(repo, preferred) if repo else None


def _download(name: str, tag: str, published: dict[str, Any]) -> Path:
    where = str(published.get("hf_hub") or published.get("url"))
    try:
        with _downloads.one_line_about_retries(name, where):
            return _cached_tag(published) or Path(library().download_pretrained(published))
    except Exception as e:  # the hub, sockets and proxies raise all kinds of errors
        message = f"cannot download the weights of {name} ({where}): {_downloads.first_cause(e)}"
        raise WeightsUnavailable.of_download(f"{name}:{tag}", message, _downloads.DOWNLOAD_HINT) from e
