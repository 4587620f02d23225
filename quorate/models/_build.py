"""Builds a model of open_clip from a checkpoint, or only its shapes, to check whether the weights fit.

open_clip is imported only when it is needed.
"""

import logging
import re
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager, nullcontext
from dataclasses import dataclass, replace
from math import isqrt, prod
from pathlib import Path
from typing import Any, Literal

import torch
from torch import nn
from torch.overrides import TorchFunctionMode

from quorate.compute.gpu_errors import is_gpu_error
from quorate.compute.tensors import Tensors
from quorate.models._model_files import one_line
from quorate.models._reproducible import BATCH
from quorate.models._text_config import text_config
from quorate.models._towers import prepare
from quorate.models._weights import ARRAYS, HINT, TABLE, read, with_whole_table
from quorate.schemas.errors import ConfigError

Precision = Literal["fp32", "bf16", "fp16"]

SHAPES_ONLY = torch.device("meta")
"""A device on which tensors have a shape and no numbers."""

PATCH_EMBEDDING = "visual.positional_embedding"
"""One row for each patch of an image, and one for the whole."""

TIMM_POSITIONS = "visual.trunk.pos_embed"
"""The same in a tower of timm."""

MANY_PATCHES = 196
"""With so many patches, a CPU takes 4 % longer per image in a batch of one; with 49 (ViT-B/32), 60 % longer."""

INITIALISERS = {"normal_", "uniform_", "kaiming_uniform_", "erfinv_", "mul_", "add_", "clamp_"}
"""The operations with which torch and timm draw first weights."""

NAME_ARCHITECTURE = (
    "set model.backbone.params.model to the model they were trained as, or model.backbone.params.weights to a folder "
    "with an open_clip_config.json"
)


@dataclass(frozen=True)
class Checkpoint:
    """A backbone's architecture under its open_clip name, the file of its weights, and its preprocessing.

    architecture: open_clip's model config. preprocess: arguments of open_clip's PreprocessCfg.
    config: the file of an architecture that open_clip does not know; its stem is the name.
    precision: of the computation in the towers. With fp32, and without TF32, machines agree to about 1e-3.
    published: whether open_clip publishes this file under this name, so that it may be resized as open_clip does.
    of_transformers: the weights are for transformers. The name is then that of their config, unknown to open_clip.
    vocabulary: the file of SigLIP's tokenizer, for such weights.
    cpu_batch: rows that a CPU encodes together. Another number may change the last bit of features that runs rely on.
    prefers_bf16: with the precision fp32, images are encoded in bf16 on a device where that is fast.
    prefers_int8: a CPU encodes them in int8 instead, if it can.
    inspects_tower: an image tower of timm is tried out, to see whether it allows inner blocks and int8.
    is_resized: the architecture takes images of another size than the weights are for.
    """

    name: str
    weights: Path
    architecture: dict[str, Any]
    preprocess: dict[str, Any]
    config: Path | None = None
    precision: Precision = "fp32"
    published: bool = False
    of_transformers: bool = False
    vocabulary: Path | None = None
    cpu_batch: int = BATCH
    prefers_bf16: bool = False
    prefers_int8: bool = False
    inspects_tower: bool = False
    is_resized: bool = False

    @property
    def model_config(self) -> dict[str, Any]:
        """The architecture without the hash of its tokenizer, which open_clip would refuse."""
        return {key: value for key, value in self.architecture.items() if key != "tokenizer"}

    @property
    def patch_size(self) -> int | None:
        """The pixels of a patch's side; None if the image tower's config does not tell."""
        vision = self.architecture["vision_cfg"]
        of_timm = re.search(r"patch(\d+)", str(vision.get("timm_model_name")))
        patch = int(of_timm[1]) if of_timm else vision.get("patch_size")
        return patch if isinstance(patch, int) else None

    @property
    def cpu_image_batch(self) -> int:
        """Images that a CPU encodes together: one if that is nearly as fast, because then nothing is padded."""
        size = self.architecture["vision_cfg"].get("image_size", 224)
        patch = self.patch_size
        has_many = isinstance(size, int) and patch is not None and size**2 >= MANY_PATCHES * patch**2
        return 1 if has_many else self.cpu_batch

    @property
    def needs_tanh(self) -> bool:
        """Whether the config asks for GELU with tanh in an image tower of timm, where open_clip ignores that."""
        vision = self.architecture["vision_cfg"]
        return bool(vision.get("timm_model_name")) and vision.get("act_kwargs") == {"approximate": "tanh"}


def library(config: Path | None = None) -> Any:
    """The open_clip module. config: an architecture to add to those that it knows."""
    import open_clip  # noqa: PLC0415  (it takes 3 to 15 seconds)

    if config is not None and config.stem not in open_clip.list_models():
        open_clip.add_model_config(config)
    return open_clip


def image_models() -> list[str]:
    """The names of open_clip's architectures that have an image tower and a text tower. Others are for sound."""
    names = library().list_models()
    return [name for name in names if {"vision_cfg", "text_cfg"} <= library().get_model_config(name).keys()]


def build(checkpoint: Checkpoint, device: torch.device) -> nn.Module:
    """The frozen model with its weights, in evaluation mode. Raises ConfigError.

    On the device SHAPES_ONLY only names and shapes are read, and big_vision's files not at all.
    """
    is_filled_whole = checkpoint.weights.suffix not in ARRAYS
    try:
        with (
            torch.random.fork_rng(devices=[]),  # the random first weights must not use up the caller's numbers
            _WithoutInitialisation() if is_filled_whole else nullcontext(),
        ):
            model = _empty(checkpoint, device)
    except ConfigError:
        raise
    except Exception as e:  # open_clip and its libraries raise all kinds of errors
        if is_gpu_error(e):
            hint = "QUORATE_DEVICE=cpu works without the GPU"
            raise ConfigError(f"cannot load the backbone onto the GPU: {one_line(e)}", hint=hint) from e
        raise ConfigError(f"open_clip cannot build {checkpoint.name}: {one_line(e)}") from e
    if is_filled_whole:
        _fill(model, read(checkpoint.weights, of_transformers=checkpoint.of_transformers), checkpoint)
    elif device != SHAPES_ONLY:
        _fill_from_arrays(model, checkpoint)
    if checkpoint.needs_tanh:
        _use_tanh(model.visual)
    frozen: nn.Module = model.eval().requires_grad_(False)
    return frozen


class _WithoutInitialisation(TorchFunctionMode):
    """Draws no first weights. That takes seconds, and the weights of a file replace them all."""

    def __torch_function__(
        self, func: Any, types: object, args: Sequence[Any] = (), kwargs: Mapping[str, Any] | None = None
    ) -> Any:
        target = args[0] if args else (kwargs or {}).get("tensor")
        if isinstance(target, nn.Parameter) and func.__name__ in INITIALISERS:
            return target
        return func(*args, **(kwargs or {}))


def _use_tanh(tower: nn.Module) -> None:
    for layer in tower.modules():
        if isinstance(layer, nn.GELU):
            layer.approximate = "tanh"


def _empty(checkpoint: Checkpoint, device: torch.device) -> Any:
    open_clip = library(checkpoint.config)
    config = checkpoint.model_config if checkpoint.of_transformers else {}
    if checkpoint.is_resized:
        config["vision_cfg"] = checkpoint.architecture["vision_cfg"]
    config |= prepare(checkpoint.architecture, text_config(checkpoint.architecture, checkpoint.weights.parent))
    # The config replaces all sizes, but the name tells open_clip how to lower the precision.
    template = "ViT-B-16-SigLIP" if "timm_model_name" in checkpoint.architecture["vision_cfg"] else "ViT-B-32"
    with device if device == SHAPES_ONLY else nullcontext(), _without_warning("No pretrained weights loaded"):
        return open_clip.create_model(
            template if checkpoint.of_transformers else checkpoint.name,
            load_weights=False,
            pretrained_text=False,
            precision=checkpoint.precision,
            device=device,
            force_custom_text=config.pop("custom_text", False),
            **config,
        )


@contextmanager
def _without_warning(start: str) -> Iterator[None]:
    """Suppress the log lines of open_clip that begin like this."""

    def is_other(record: logging.LogRecord) -> bool:
        return not record.getMessage().startswith(start)

    logger = logging.getLogger("open_clip.factory")
    logger.addFilter(is_other)
    try:
        yield
    finally:
        logger.removeFilter(is_other)


def _fill(model: Any, tensors: Tensors, checkpoint: Checkpoint) -> None:
    """Load tensors like open_clip's `load_checkpoint`, but resize only open_clip's own files. Raises ConfigError."""
    open_clip = library().factory
    try:
        tensors = _converted(model, tensors)
        if checkpoint.published or checkpoint.is_resized:
            _resize_positions(tensors, model)
        if checkpoint.published:
            open_clip.resize_text_pos_embed(tensors, model)
        model.load_state_dict(tensors, assign=model.logit_scale.device == SHAPES_ONLY)  # which cannot be copied to
    except Exception as e:  # open_clip's conversions and torch raise all kinds of errors
        why = _difference(model.state_dict(), tensors, checkpoint) or one_line(e)
        raise ConfigError(
            f"weights {checkpoint.weights} do not fit {checkpoint.name}: {why}", hint=_cure(tensors, checkpoint)
        ) from None


def _resize_positions(tensors: Tensors, model: Any) -> None:
    """Interpolate the embeddings of the patches' positions for the model's size, as open_clip and timm do."""
    from timm.layers.pos_embed import resample_abs_pos_embed  # noqa: PLC0415

    library().factory.resize_pos_embed(tensors, model)
    if TIMM_POSITIONS in tensors and tensors[TIMM_POSITIONS].shape != model.visual.trunk.pos_embed.shape:
        trunk = model.visual.trunk
        grid = list(trunk.patch_embed.grid_size)
        others = trunk.pos_embed.shape[1] - prod(grid)
        tensors[TIMM_POSITIONS] = resample_abs_pos_embed(tensors[TIMM_POSITIONS], grid, num_prefix_tokens=others)


def _fill_from_arrays(model: Any, checkpoint: Checkpoint) -> None:
    try:
        library().load_checkpoint(model, checkpoint.weights)
    except Exception as e:  # numpy, timm and open_clip raise all kinds of errors
        raise ConfigError(f"weights {checkpoint.weights} do not fit {checkpoint.name}: {one_line(e)}", hint=HINT) from e


def _converted(model: Any, tensors: Tensors) -> Tensors:
    """The tensors with the names, and the scale and bias in the shape, that this model of open_clip has."""
    open_clip = library().factory
    tensors = open_clip.convert_state_dict(model, with_whole_table(tensors, getattr(model, "vocab_size", 0)))
    if "positional_embedding" in tensors and not hasattr(model, "positional_embedding"):
        tensors = open_clip.convert_to_custom_text_state_dict(tensors)
    if "logit_bias" not in tensors and model.logit_bias is not None:
        tensors["logit_bias"] = torch.zeros_like(tensors["logit_scale"])
    for name in ("logit_scale", "logit_bias"):
        if name in tensors:
            tensors[name] = tensors[name].reshape(getattr(model, name).shape)
    return {name: t for name, t in tensors.items() if name != "text.transformer.embeddings.position_ids"}


def _difference(wanted: Tensors, given: Tensors, checkpoint: Checkpoint) -> str:
    """The first difference between a checkpoint's weights and those that a model needs, or an empty text."""
    vision = checkpoint.architecture["vision_cfg"]
    both = [name for name in wanted if name in given and given[name].shape != wanted[name].shape]
    patch = vision.get("patch_size")
    if both == [PATCH_EMBEDDING] and patch:
        size = isqrt(len(given[PATCH_EMBEDDING]) - 1) * patch
        return f"they are for images of {size} pixels, not {vision.get('image_size', 224)}"
    if both:
        theirs, ours = (" x ".join(map(str, t[both[0]].shape)) for t in (given, wanted))
        return f"{both[0]} is {theirs}, not {ours}"
    missing, other = wanted.keys() - given.keys(), given.keys() - wanted.keys()
    differences = [f"{min(missing)} is missing"] if missing else []
    return ", ".join([*differences, f"{min(other)} is not part of it"] if other else differences)


def _cure(tensors: Tensors, checkpoint: Checkpoint) -> str:
    """A hint that names the architecture of these weights, if open_clip knows it and it can be set."""
    if checkpoint.of_transformers:
        return "save the whole model, with both towers: model.save_pretrained(FOLDER)"
    if checkpoint.name.startswith("local-dir:"):
        return "open_clip_config.json must have the sizes that the weights were trained with"
    return next(
        (f"use model: {name}" for name in image_models() if _is_of(name, tensors, checkpoint)),
        NAME_ARCHITECTURE,
    )


def _is_of(name: str, tensors: Tensors, checkpoint: Checkpoint) -> bool:
    """Whether these weights fit a named architecture that has the checkpoint's activation."""
    config = library().get_model_config(name)
    if bool(config.get("quick_gelu")) != bool(checkpoint.architecture.get("quick_gelu")):
        return False
    patches, patch = tensors.get("visual.conv1.weight"), config["vision_cfg"].get("patch_size", 16)
    if patches is None or patches.shape[-1] != patch or patches.shape[0] != config["vision_cfg"].get("width", 768):
        return False  # decided without building it, which is possible only for ViTs
    if "hf_model_name" in config["text_cfg"] and any(key.endswith(TABLE) for key in tensors):
        return False  # their text tower is open_clip's own, so the hub need not be asked for this one's config
    try:
        model = _empty(replace(checkpoint, name=name, architecture=config), SHAPES_ONLY)
        model.load_state_dict(_converted(model, tensors), assign=True)
    except Exception:  # as in `_fill`
        return False
    return True
