"""A frozen CLIP that encodes images and texts. The bits of a feature do not depend on what else is in the batch."""

import copy
import hashlib
from abc import abstractmethod
from collections.abc import Sequence
from contextlib import AbstractContextManager, nullcontext
from functools import cached_property, lru_cache
from pathlib import Path
from typing import Any, Self

import structlog
import torch
from PIL import Image
from torch import nn

from quorate.compute import device as devices
from quorate.compute.gpu_errors import require_finite
from quorate.infra import activity
from quorate.models import _block_statistics, _int8, _prompt_embeddings, _siglip
from quorate.models._any_batch import is_known
from quorate.models._base import Backbone
from quorate.models._build import SHAPES_ONLY, Checkpoint, Precision, build, library
from quorate.models._fewer_copies import for_autocast, with_fewer_copies
from quorate.models._model_files import one_line
from quorate.models._module_copies import replaced
from quorate.models._reproducible import BATCH, Room, batch_size, deterministic, encode, is_alone
from quorate.models._tower_shape import NOT_INSPECTED, needs_inspection
from quorate.models._weights import as_unavailable, inspect
from quorate.models._weights_hash import weights_hash
from quorate.pixels.image_transform import ImageTransform
from quorate.schemas.base import canonical
from quorate.schemas.errors import ConfigError

log = structlog.get_logger()

MAX_SPECIAL_TOKENS = 3
"""Tokens that a tokenizer adds to those of a text. Every other token stands for at least one byte."""

TOKENIZER_HINT = "use a folder with the weights, open_clip_config.json and the tokenizer: model.backbone.params.weights"

ONLY_SIZES = {"context_length", "vocab_size", "width", "heads", "layers", "mlp_ratio"}
"""For a text tower whose config has no other keys, open_clip takes CLIP's own tokenizer."""

OF_THIS_MACHINE = ("_uses_autocast", "_uses_int8", "_image_encoder", "_lone_encoder", "_image_room", "_text_room")

DTYPES: dict[Precision, torch.dtype] = {"fp32": torch.float32, "bf16": torch.bfloat16, "fp16": torch.float16}


class Clip(Backbone):
    """A frozen CLIP in evaluation mode, built when it first encodes something.

    The first use of the weights raises ConfigError if they are missing or do not fit the architecture.
    """

    _cache: Path | None = None

    def __getstate__(self) -> dict[str, Any]:
        """A copy chooses its precision again, and makes its own layers in int8, which cannot be copied."""
        return {name: value for name, value in vars(self).items() if name not in OF_THIS_MACHINE}

    @abstractmethod
    def find(self) -> Checkpoint:
        """The checkpoint, whose file exists. Raises ConfigError."""

    @cached_property
    @activity.meanwhile("loading the backbone")
    def checkpoint(self) -> Checkpoint:
        """The result of `find`, with a readable file. Builds no model."""
        with as_unavailable():
            found = self.find()
            inspect(found.weights)
        return found

    def check_weights(self) -> None:
        """Check that the weights fit the architecture and that there is a tokenizer. Raises ConfigError.

        Takes a second, because only names and shapes of the weights are read.
        """
        build(self.checkpoint, SHAPES_ONLY)
        self._tokenizer  # noqa: B018  (loaded here, or refused)

    def load_for_encoding(self) -> None:
        """Build the model. Raises ConfigError."""
        self._model  # noqa: B018

    def use_cache(self, folder: Path) -> None:
        """Remember the hash of the weights in this folder."""
        self._cache = folder

    @cached_property
    @activity.meanwhile("loading the backbone")
    def fingerprint(self) -> str:
        """Hex sha256 over the weights' bytes, the architecture, the preprocessing and a precision other than fp32."""
        found = self.checkpoint
        weights = weights_hash(found.weights, self._cache)
        other = [] if found.precision == "fp32" else [found.precision]
        return hashlib.sha256(canonical([weights, found.architecture, found.preprocess, *other])).hexdigest()

    @property
    def image_variant(self) -> str:
        """`bf16` or `int8` where `precision: auto` or `precision: int8` chooses that."""
        return "bf16" if self._uses_autocast else "int8" if self._uses_int8 else ""

    @property
    def dim(self) -> int:
        """Length of a feature vector."""
        return int(self.checkpoint.architecture["embed_dim"])

    @property
    def image_batch(self) -> int:
        """How many images it encodes together."""
        return self._image_room.rows or batch_size(self.device, self._cpu_image_batch)

    @cached_property
    def scale(self) -> float:
        """exp(logit_scale): what cosines are multiplied by."""
        logarithm = self._model.logit_scale.detach()
        scale = logarithm.exp().cpu()
        if self.device != devices.CPU:
            require_finite(scale, logarithm.cpu())
        return float(scale)

    def preprocess(self, image: Image.Image) -> torch.Tensor:
        """The evaluation transform of CLIP: resize, crop, normalise. Returns float32 (3, H, W)."""
        tensor: torch.Tensor = self._transform(image)
        return tensor

    @cached_property
    def transform(self) -> ImageTransform | None:
        """The steps of `preprocess`, unless a subclass has its own."""
        own = type(self).preprocess is not Clip.preprocess
        return None if own else ImageTransform.of(self.checkpoint.preprocess, reduced_decoding=self._reduced_decoding)

    @property
    def _reduced_decoding(self) -> bool:
        """Whether large JPEG files are decoded smaller. Features hardly change, so the fingerprint does not."""
        return False

    @property
    def takes_bytes(self) -> bool:
        """Whether `encode_images` also takes resized bytes. That of a subclass may not."""
        return type(self).encode_images is Clip.encode_images

    def encode_images(self, batch: torch.Tensor) -> torch.Tensor:
        """Features of preprocessed images: float32 (B, 3, H, W) -> float32 (B, D) on CPU, raw, not normalised."""
        return self._encode_images(batch, (), self.dim)

    def _encode_images(self, batch: torch.Tensor, blocks: Sequence[int], dim: int) -> torch.Tensor:
        """`encode_images` with the statistics of these inner blocks. dim: the length of such a feature."""
        model = self._lone_encoder if self._uses_int8 and is_alone(batch) else self._image_encoder
        dtype = DTYPES[self.checkpoint.precision]

        def tower(rows: torch.Tensor) -> torch.Tensor:
            with self._autocast():
                return _block_statistics.encode(model, rows.to(dtype), blocks)

        size = self._cpu_image_batch
        up_to = size if self._allows_any_batch("vision_cfg") else 0
        return encode(
            tower, batch, self.device, dim, size, up_to=up_to, room=self._image_room, transform=self.transform
        )

    def _autocast(self) -> AbstractContextManager[object]:
        return torch.autocast(self.device.type, torch.bfloat16) if self._uses_autocast else nullcontext()

    def encode_texts(self, texts: Sequence[str]) -> torch.Tensor:
        """Features of N texts: float32 (N, D) on CPU, raw, not normalised. Longer texts than the context are cut."""
        if not texts:
            return torch.zeros(0, self.dim)
        tower, tokens = self._model.encode_text, self._tokenizer(list(texts))
        up_to = BATCH if self._allows_any_batch("text_cfg") else 0
        size = self.checkpoint.cpu_batch
        return encode(tower, tokens, self.device, self.dim, size, up_to=up_to, room=self._text_room)

    def overlong(self, texts: Sequence[str]) -> list[str]:
        """The texts that are too long for the text tower to read to the end. Builds no model. Raises ConfigError."""
        longest = self._tokenizer.context_length - MAX_SPECIAL_TOKENS
        return [text for text in texts if len(text.encode()) > longest and is_cut(self._tokenizer, text)]

    def image_tower(self) -> nn.Module:
        """The image tower for training: float32 (B, 3, H, W) -> (B, D), raw. Raises ConfigError."""
        if self.untrained:
            raise ConfigError(f"the image tower of this backbone {self.untrained}")
        tower: Any = self._model.visual
        if getattr(tower, "output_tokens", False):  # CoCa's also returns tokens for captions
            tower = copy.copy(tower)  # the same weights; `encode_images` keeps using the original
            tower.output_tokens = False
        found: nn.Module = tower
        return found

    def with_tower(self, tuned: nn.Module) -> Self:
        """Return a copy that encodes images with the weights of this tower, as fast as with its own.

        The copy has the same fingerprint, so its features must not be cached.
        """
        visual, weights = self._model.visual, tuned.state_dict()
        others: dict[int, Any] = {
            id(own): nn.Parameter(weights[name].to(own.device), requires_grad=False)
            for name, own in visual.named_parameters()
        }
        changed = copy.copy(self)
        changed._model = replaced(self._model, {"visual": copy.deepcopy(visual, others)})
        return changed

    def embed(self, text: str) -> torch.Tensor:
        """The token embeddings of a text, without its start and end: float32 (M, W) on CPU. Raises ConfigError."""
        return _prompt_embeddings.embeddings(self._model, self._tokenizer, text)

    def encode_steered(self, texts: Sequence[str], context: torch.Tensor) -> torch.Tensor:
        """`encode_texts` with `context` (M, W) as the embeddings of the first M tokens. Gradients reach it."""
        with deterministic(), devices.repeatable_attention(self.device):
            return _prompt_embeddings.encode(self._model, self._tokenizer, texts, context)

    @property
    def device(self) -> torch.device:
        """Where the towers are: the GPU that this process uses, or the CPU."""
        return self._device

    @cached_property
    def _device(self) -> torch.device:
        device, trouble = devices.tested()
        if trouble:
            log.error("the GPU is not used", reason=trouble.why)
        return device

    def stay_on_cpu(self) -> None:
        """Keep the towers off the GPU. Call it before their first use."""
        self._device = devices.CPU

    @cached_property
    def _image_room(self) -> Room:
        return Room()

    @cached_property
    def _text_room(self) -> Room:
        return Room()

    @cached_property
    @activity.meanwhile("loading the backbone")
    def _model(self) -> Any:
        return build(self.checkpoint, self.device)

    @cached_property
    def _uses_autocast(self) -> bool:
        """Whether the products of the frozen image tower are in bf16, although its weights are in fp32."""
        return self.checkpoint.prefers_bf16 and devices.has_fast_bf16(self.device) and not self._uses_int8

    @cached_property
    def _uses_int8(self) -> bool:
        """Whether the products of the frozen image tower are in int8."""
        return self._wants_int8 and not self._int8_obstacle

    @property
    def _int8_obstacle(self) -> str:
        vision = self.checkpoint.architecture["vision_cfg"]
        is_allowed = self.checkpoint.inspects_tower or "_siglip_" in str(vision.get("timm_model_name"))
        return _int8.obstacle(vision) or ("" if is_allowed or not needs_inspection(vision) else NOT_INSPECTED)

    @property
    def _wants_int8(self) -> bool:
        return self.checkpoint.prefers_int8 and self.device == devices.CPU

    @property
    def _cpu_image_batch(self) -> int:
        return 1 if self._uses_int8 else self.checkpoint.cpu_image_batch

    @cached_property
    @activity.meanwhile("loading the backbone")
    def _image_encoder(self) -> Any:
        """The model for `encode_images`. Where images pass one at a time, its image tower is made for that."""
        if self._uses_int8:
            return self._in_int8(shares_images=False)
        if self._wants_int8 and not self._uses_autocast:  # as an error, because commands show no other lines of the log
            reason = self._int8_obstacle
            log.error("images are encoded in fp32, which is slower but gives as good a model", reason=reason)
        if self.image_batch == 1 and self.checkpoint.precision == "fp32":
            tower = with_fewer_copies(self._model.visual)
            return replaced(self._model, {"visual": for_autocast(tower) if self._uses_autocast else tower})
        return self._model

    @cached_property
    @activity.meanwhile("loading the backbone")
    def _lone_encoder(self) -> Any:
        """The model in int8 for a single image that somebody waits for. It gives the bits of `_image_encoder`."""
        return self._in_int8(shares_images=True)

    def _in_int8(self, *, shares_images: bool) -> Any:
        with deterministic() as threads:  # the rotated weights must not depend on the number of threads either
            tower = _int8.quantised(with_fewer_copies(self._model.visual), threads, shares_images=shares_images)
        return replaced(self._model, {"visual": tower})

    def _allows_any_batch(self, tower: str) -> bool:
        """Whether a tower is computed as an AnyBatch, without padding. tower: the name of its config."""
        found = self.checkpoint
        is_slow_here = found.cpu_batch < BATCH and self.device == devices.CPU
        return is_slow_here and found.precision == "fp32" and is_known(found.architecture[tower])

    @cached_property
    def _transform(self) -> Any:
        transform = library(self.checkpoint.config).transform
        return transform.image_transform_v2(transform.PreprocessCfg(**self.checkpoint.preprocess), is_train=False)

    @cached_property
    @activity.meanwhile("loading the backbone")
    def _tokenizer(self) -> Any:
        try:
            return _load_tokenizer(self.checkpoint)
        except Exception as e:  # tokenizer libraries, the hub and files raise all kinds of errors
            hint = f"pip install {e.name}" if isinstance(e, ModuleNotFoundError) else TOKENIZER_HINT
            raise ConfigError(f"no tokenizer for {self.checkpoint.name}: {one_line(e)}", hint=hint) from e


def _load_tokenizer(checkpoint: Checkpoint) -> Any:
    text = checkpoint.architecture["text_cfg"]
    if checkpoint.of_transformers:
        length = text["context_length"]
        if checkpoint.vocabulary:
            return _siglip.load_tokenizer(checkpoint.vocabulary, length)
        return _clip_tokenizer(length)
    if checkpoint.name.startswith("local-dir:") and "context_length" in text and text.keys() <= ONLY_SIZES:
        return _clip_tokenizer(text["context_length"])
    has_own_files = ":" in checkpoint.name or "hf_tokenizer_name" in text
    open_clip = library(checkpoint.config)
    return open_clip.get_tokenizer(checkpoint.name) if has_own_files else _builtin_tokenizer(checkpoint.name)


@lru_cache(maxsize=2)
def _builtin_tokenizer(architecture: str) -> Any:
    """Backbones share it, because building its vocabulary takes longer than loading a small model."""
    return library().get_tokenizer(architecture)


@lru_cache(maxsize=2)
def _clip_tokenizer(context_length: int) -> Any:
    """CLIP's own tokenizer, which the backbones from folders share for the same reason."""
    return library().SimpleTokenizer(context_length=context_length)


def is_cut(tokenizer: Any, text: str) -> bool:
    """Whether a text has more tokens than the context has room for, so that a longer context changes them."""
    size = tokenizer.context_length
    if getattr(tokenizer, "tokenizer_mode", "") == "clips":  # its last token is always the same
        return not torch.equal(tokenizer([text])[0, : size - 1], tokenizer([text], size + 1)[0, : size - 1])
    return not torch.equal(tokenizer([text])[0], tokenizer([text], size + 1)[0, :size])
