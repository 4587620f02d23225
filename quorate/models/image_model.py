"""Any image model of timm or transformers, from the hub, a local folder or a local file. It has no text tower."""

import json
from contextlib import suppress
from dataclasses import asdict, dataclass
from functools import cached_property
from pathlib import Path
from typing import Annotated, Any, Literal, Self

import structlog
import torch
from PIL import Image
from pydantic import BaseModel, Field, ValidationError, model_validator

from quorate.compute import device as devices
from quorate.compute.tensors import Tensors, pack
from quorate.infra import activity, settings
from quorate.infra.disk.file_status import is_dir
from quorate.infra.disk.files import read_whole, write_whole
from quorate.models import _downloads, _image_towers, _local_copies, _model_files, _transformers, _weights
from quorate.models._base import Backbone
from quorate.models._fit import FitParameter, with_fit
from quorate.models._folder import Spread
from quorate.models._image_towers import Tower, is_of_timm
from quorate.models._model_files import one_line, read_json
from quorate.models._reproducible import Room, batch_size, encode
from quorate.models._weights_hash import weights_hash
from quorate.pixels.image_transform import ImageTransform
from quorate.schemas.base import Frozen, canonical, digest
from quorate.schemas.errors import ConfigError

SCALE = 100.0
"""That of CLIP, for which the methods' steps and penalties were chosen."""

TIMM_KEYS = ("input_size", "fixed_input_size", "interpolation", "mean", "std", "classifier")
"""The entries of timm's `pretrained_cfg` that matter here. Others name places from which timm loads weights."""

ARCHITECTURE_HINT = "check the backbone's params `model`, `arguments` and `size`"

Side = Annotated[int, Field(ge=16, le=2048)]

log = structlog.get_logger()


class _Input(BaseModel, allow_inf_nan=False):
    """How a model takes images. The defaults are ImageNet's."""

    size: Side = 224
    mean: tuple[float, float, float] = (0.485, 0.456, 0.406)
    std: tuple[Spread, Spread, Spread] = (0.229, 0.224, 0.225)
    interpolation: Literal["bicubic", "bilinear"] = "bicubic"
    resize_mode: Literal["shortest", "squash"] = "shortest"


class _OfTimm(BaseModel):
    architecture: str
    global_pool: str | None = None
    model_args: dict[str, Any] = {}
    pretrained_cfg: dict[str, Any] = {}


@dataclass(frozen=True)
class _Found:
    """config, processor: as in the library's files. preprocess: as for `ImageTransform.of`."""

    weights: Path
    config: dict[str, Any]
    processor: dict[str, Any]
    preprocess: dict[str, Any]


class ImageModel(Backbone):
    """An image model of timm or transformers without a text tower, such as DINOv2 or your own ResNet."""

    class Params(Frozen):
        """repo: its name on the Hugging Face hub, e.g. facebook/dinov2-small, or NAME@REVISION.

        weights: a folder with config.json, as timm or transformers saves it. Or a file, safetensors or a state dict
        without pickled code. model: timm's name for the architecture in that file, e.g. resnet50, or
        resnet50.tv2_in1k for the preprocessing of that tag. arguments: numbers and switches for timm's constructor,
        e.g. {init_values: 1.0e-5}. size: the side of its input in pixels; null is the model's own.
        fit: `model.fit` sets it. reduced_decoding: decode a large JPEG at a half, a quarter or an eighth of its size,
        which is several times as fast and changes its feature slightly.
        """

        repo: str | None = None
        weights: Path | None = None
        model: str | None = None
        arguments: dict[str, bool | int | float] = {}
        size: Side | None = None
        fit: FitParameter = None
        reduced_decoding: bool = True

        @model_validator(mode="after")
        def _some_source(self) -> Self:
            if not (self.repo or self.weights):
                raise ValueError("give either `repo` (a name on the hub) or `weights` (a local folder or file)")
            if self.repo and self.model:
                raise ValueError("`repo` describes its own model: leave out `model`")
            return self

    scale = SCALE
    is_slow = True
    takes_bytes = True
    _cache: Path | None = None

    def __init__(self, params: Params) -> None:
        self.params = params
        self._room = Room()

    @cached_property
    @activity.meanwhile("loading the backbone")
    def fingerprint(self) -> str:
        """Hex sha256 over the weights' bytes, the config and the preprocessing."""
        found = self.found
        return digest(canonical([weights_hash(found.weights, self._cache), found.config, found.preprocess]))

    @cached_property
    def dim(self) -> int:
        """The length of a feature. The cache remembers it, so that a run on cached features builds no model."""
        if self._cache is None:
            return self._tried[1]
        note = self._cache / "hashes" / self.fingerprint
        with suppress(OSError, ValueError):
            return int(read_whole(note, 8))
        with suppress(OSError):
            note.parent.mkdir(parents=True, exist_ok=True)
            write_whole(note, b"%d" % self._tried[1])
        return self._tried[1]

    @cached_property
    def transform(self) -> ImageTransform:
        """The steps of `preprocess`."""
        transform = ImageTransform.of(self.found.preprocess, reduced_decoding=self.params.reduced_decoding)
        assert transform is not None
        return transform

    @cached_property
    def device(self) -> torch.device:
        """The GPU that this process uses, or the CPU."""
        device, trouble = devices.tested()
        if trouble:
            log.error("the GPU is not used", reason=trouble.why)
        return device

    @property
    def image_batch(self) -> int:
        """A CPU takes one image at a time, so that nothing is padded."""
        return self._room.rows or batch_size(self.device, 1)

    def preprocess(self, image: Image.Image) -> torch.Tensor:
        """Resize, crop and normalise an image. Returns float32 (3, H, W)."""
        return torch.from_numpy(self.transform.scaled(self.transform.resized(image.convert("RGB"))))

    def encode_images(self, batch: torch.Tensor) -> torch.Tensor:
        """Preprocessed images or their bytes (B, 3, H, W) -> float32 (B, D) on the CPU, raw."""
        return encode(self._tower, batch, self.device, self.dim, 1, room=self._room, transform=self.transform)

    def use_cache(self, folder: Path) -> None:
        """Remember the hash of the weights and the length of a feature in this folder."""
        self._cache = folder

    def load_for_encoding(self) -> None:
        """Build the model. Raises ConfigError."""
        self._tower  # noqa: B018

    def check_weights(self) -> None:
        """Check that the weights fit the architecture, unless the cache shows that they did. Raises ConfigError."""
        self.dim  # noqa: B018

    def new_tower(self) -> Tower:
        """A copy of the model on the CPU. Raises ValueError and the libraries' errors."""
        return _image_towers.build(self.found.config, self._tensors(), self.transform.size)

    def configs(self) -> tuple[dict[str, Any], dict[str, Any]]:
        """The config of its library, and its preprocessing as for `ImageTransform.of`."""
        return self.found.config, self.found.preprocess

    def save(self, folder: Path) -> None:
        """Write a folder that its library loads, and `_image_towers` too. Raises OSError."""
        found = self.found
        files = {_image_towers.CONFIG: found.config, _image_towers.PREPROCESS: found.preprocess}
        files["preprocessor_config.json"] = found.processor
        folder.mkdir(exist_ok=True)
        for name, values in files.items():
            if values:
                (folder / name).write_text(json.dumps(values, indent=2) + "\n", encoding="utf-8")
        (folder / _image_towers.WEIGHTS).write_bytes(pack({name: t.clone() for name, t in self._tensors().items()}))

    @cached_property
    @activity.meanwhile("loading the backbone")
    def found(self) -> _Found:
        """Its files, downloaded if necessary. Builds no model. Raises WeightsUnavailable."""
        with _weights.as_unavailable():
            place = self.params.weights or _folder_of(str(self.params.repo))
            try:
                return self._in_folder(place) if is_dir(place) else self._in_file(place)
            except ValidationError as e:
                first = e.errors()[0]
                cause = f"weights {place}: its config has a wrong {'.'.join(map(str, first['loc']))}: {first['msg']}"
                raise ConfigError(cause, hint="correct it, or save the model again") from None

    def _in_folder(self, folder: Path) -> _Found:
        config = read_json(folder / _model_files.CONFIG)
        _require_image_model(config, folder)
        if self.params.model or (self.params.arguments and not is_of_timm(config)):
            key = "model" if self.params.model else "arguments"
            raise ConfigError(f"weights {folder}: the folder describes its own model", hint=f"leave out `{key}`")
        _weights.inspect(weights := _transformers.weights_in(folder))
        if is_of_timm(config):
            return self._of_timm(weights, _OfTimm.model_validate(config))
        processor = _transformers.processor_in(folder)
        public = {key: value for key, value in config.items() if not key.startswith("_")}  # such as a path
        return _Found(weights, public, processor, self._preprocess(_input_of(processor)))

    def _in_file(self, file: Path) -> _Found:
        _weights.inspect(file)
        if not (name := self.params.model):
            hint = "set the backbone's `model` to timm's name for it, such as resnet50"
            raise ConfigError(f"weights {file}: a file does not say which architecture it has", hint=hint)
        return self._of_timm(file, _OfTimm(architecture=name.partition(".")[0], pretrained_cfg=_timm_defaults(name)))

    def _of_timm(self, weights: Path, config: _OfTimm) -> _Found:
        known = {key: value for key, value in config.pretrained_cfg.items() if key in TIMM_KEYS}
        if not isinstance(shape := known.setdefault("input_size", [3, 224, 224]), list | tuple) or len(shape) != 3:
            raise ConfigError(f"weights {weights}: its config has a wrong input_size", hint="write [3, 224, 224]")
        changes = {"pretrained_cfg": known, "model_args": config.model_args | self.params.arguments}
        changed = config.model_dump(exclude_none=True) | changes
        taken = _Input.model_validate(known | {"size": _image_towers.own_side(changed)})
        return _Found(weights, changed, {}, self._preprocess(taken))

    def _preprocess(self, taken: _Input) -> dict[str, Any]:
        return with_fit(taken.model_dump() | {"size": self.params.size or taken.size}, self.params.fit)

    def _tensors(self) -> Tensors:
        return _weights.read_any(self.found.weights)

    @cached_property
    def _tower(self) -> Tower:
        return self._tried[0].to(self.device)

    @cached_property
    @activity.meanwhile("loading the backbone")
    def _tried(self) -> tuple[Tower, int]:
        """The model, and the length of its feature. Raises ConfigError."""
        name, image = self.params.repo or self.found.weights, self.preprocess(Image.radial_gradient("L"))
        try:
            tower = self.new_tower()
            first, second = (encode(tower, image[None], devices.CPU, 0, 1) for _ in range(2))
        except ConfigError:
            raise
        except ModuleNotFoundError as e:
            raise ConfigError(f"the backbone {name} needs the library {e.name}", hint=f"pip install {e.name}") from e
        except Exception as e:  # timm and transformers raise all kinds of errors
            raise ConfigError(f"cannot load the backbone {name}: {one_line(e)}", hint=ARCHITECTURE_HINT) from e
        if first.dim() != 2 or not torch.equal(first, second):
            hint = "use a model that pools its output and hides no random patches"
            raise ConfigError(f"the backbone {name} does not give an image one fixed vector", hint=hint)
        return tower, first.shape[1]


def _folder_of(repo: str) -> Path:
    copy = _local_copies.find(settings.read().weights, repo)
    return copy.folder if copy else _downloads.repository(repo, _require_image_model)


def _require_image_model(config: dict[str, Any], folder: Path) -> None:
    if not config:
        raise ConfigError(f"weights {folder}: there is no config.json", hint="name the file of weights, and `model`")
    if not _model_files.is_image_model(config):
        hint = "for a CLIP or SigLIP, use the backbone open_clip"
        raise ConfigError(f"weights {folder}: this is no model of images alone", hint=hint)


def _timm_defaults(name: str) -> dict[str, Any]:
    from timm import models  # noqa: PLC0415

    with suppress(RuntimeError):  # there is no such tag
        if models.is_model(name) and (found := models.get_pretrained_cfg(name)):
            return asdict(found)
    raise ConfigError(f"timm has no model {name!r}", hint="timm.list_models() has the names, such as resnet50")


def _input_of(processor: dict[str, Any]) -> _Input:
    """What a processor of transformers does, but without the margin that it crops off."""
    crops = processor.get("do_center_crop", "crop_size" in processor)
    size = processor.get("crop_size" if crops else "size")
    keeps_shape = crops or "crop_pct" in processor or (isinstance(size, dict) and "shortest_edge" in size)
    values = {
        "size": size.get("height") or size.get("shortest_edge") if isinstance(size, dict) else size,
        "mean": processor.get("image_mean"),
        "std": processor.get("image_std"),
        "interpolation": "bilinear" if processor.get("resample") == Image.Resampling.BILINEAR else None,
        "resize_mode": "squash" if size and not keeps_shape else None,
    }
    if processor.get("do_normalize") is False:
        values |= {"mean": (0, 0, 0), "std": (1, 1, 1)}
    return _Input.model_validate({key: value for key, value in values.items() if value is not None})
