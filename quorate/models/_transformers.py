"""Finds a CLIPModel or SiglipModel of transformers in a folder, and describes it as an architecture of open_clip.

transformers leaves defaults out of its files, so those below must be its own. Whatever open_clip would compute
differently is refused. Only a centre crop may differ, by one pixel.

transformers itself does not load them: it rounds differently, which would change the features of stored caches.
"""

from collections.abc import Callable
from pathlib import Path
from typing import Any, Literal

from pydantic import BaseModel, Field, PositiveInt, ValidationError
from tqdm import tqdm

from quorate.infra.disk.file_status import exists
from quorate.models import _folder, _siglip
from quorate.models._build import Checkpoint, library
from quorate.models._bundled import MEAN, STD
from quorate.models._folder import Spread, file_hash
from quorate.models._model_files import (
    CONFIG,
    GEMMA_VOCABULARY,
    VOCABULARY,
    WEIGHTS,
    cached_folder,
    file_patterns,
    find_vocabulary,
    is_image_model,
    read_json,
)
from quorate.models._weights import FOR_OPEN_CLIP, no_text_tower
from quorate.schemas.errors import ConfigError, WeightsUnavailable

ANSWER_S = 30.0
"""How long the hub may take to answer at all."""

Check = Callable[[dict[str, Any], Path], object]
"""Raises ConfigError for the config of a model that cannot be used."""


class _Tower(BaseModel):
    hidden_size: PositiveInt = 512
    intermediate_size: PositiveInt = 2048
    num_attention_heads: PositiveInt = 8
    num_hidden_layers: int = Field(default=12, ge=1, le=256)
    hidden_act: Literal["quick_gelu", "gelu"] = "quick_gelu"
    layer_norm_eps: float = Field(default=1e-5, ge=1e-5, le=1e-5)

    def sizes(self) -> dict[str, float]:
        ratio = (self.intermediate_size + 0.5) / self.hidden_size  # open_clip multiplies and rounds down
        return {"width": self.hidden_size, "layers": self.num_hidden_layers, "mlp_ratio": ratio}


class _Text(_Tower):
    max_position_embeddings: PositiveInt = 77
    vocab_size: Literal[49408] = 49408
    eos_token_id: Literal[2, 49407] = 49407  # older files have 2, which stands for the highest token


class _Vision(_Tower):
    hidden_size: PositiveInt = 768
    intermediate_size: PositiveInt = 3072
    num_attention_heads: PositiveInt = 12
    image_size: PositiveInt = 224
    patch_size: PositiveInt = 32


class _Kind(BaseModel):
    model_type: Literal["clip", "siglip"]


class _Config(BaseModel):
    """In older files, `text_config_dict` and `vision_config_dict` take precedence."""

    projection_dim: PositiveInt = 512
    text_config: _Text = _Text()
    vision_config: _Vision = _Vision()
    text_config_dict: _Text | None = None
    vision_config_dict: _Vision | None = None


class _Processor(BaseModel):
    size: int | dict[str, int | None] = 224
    crop_size: int | dict[str, int | None] = 224
    resample: Literal[2, 3] = 3
    image_mean: tuple[float, float, float] = MEAN
    image_std: tuple[Spread, Spread, Spread] = STD
    rescale_factor: float = Field(default=1 / 255, gt=0.003921, lt=0.003922)
    do_center_crop: bool = True
    do_resize: Literal[True] = True
    do_rescale: Literal[True] = True
    do_normalize: Literal[True] = True


class _HiddenBar(tqdm):  # type: ignore[misc]
    """Replaces the hub's progress bar, which appears even if there is nothing to download."""

    def __init__(self, *args: Any, **options: Any) -> None:
        super().__init__(*args, **options | {"disable": True})


def download(repo: str, check: Check | None = None) -> Path:
    """The folder of `NAME` or `NAME@REVISION` in the hub's cache, with one file of weights. Raises the hub's errors.

    check: by default, the model must be a CLIP.
    The hub is not asked about a model that is cached: a site may have no internet, and the weights must not change.
    """
    from huggingface_hub import HfApi, constants, snapshot_download  # noqa: PLC0415

    name, _, revision = repo.partition("@")
    if cached := cached_folder(name, revision or None):
        return cached
    listed: set[str] = set()
    if not constants.HF_HUB_OFFLINE:  # the download itself would wait for ever behind a silent firewall
        listed = {file.rfilename for file in HfApi().model_info(name, timeout=ANSWER_S).siblings or ()}
    # Only snapshots: a mirror may give single files another revision, which would hide the cached weights.
    folder = Path(snapshot_download(name, revision=revision or None, allow_patterns=[CONFIG], tqdm_class=_HiddenBar))
    config = read_json(folder / CONFIG)
    if _folder.CONFIG in listed and "model_type" not in config:
        hint = f"run `hf download {name} --local-dir DIR`, and use {{name: open_clip, params: {{weights: DIR}}}}"
        cause = f"{name} is in the format of open_clip, which Quorate reads only from a folder"
        raise WeightsUnavailable(cause, hint=hint, public=f"{cause} ({hint})")
    (check or kind_of_clip)(config, Path(name))  # before gigabytes are downloaded
    for weights in WEIGHTS:
        bar = _HiddenBar if exists(folder / weights) else None
        snapshot_download(name, revision=folder.name, allow_patterns=file_patterns(weights), tqdm_class=bar)
        if exists(folder / weights):
            break
    return folder


def files_in(folder: Path) -> list[Path]:
    """The files of a model that Quorate reads. Raises ConfigError."""
    return sorted({file for pattern in file_patterns(weights_in(folder).name) for file in folder.glob(pattern)})


def find(folder: Path) -> Checkpoint:
    """The checkpoint in a folder that `save_pretrained` wrote. Raises ConfigError."""
    config = read_json(folder / CONFIG)
    if kind_of_clip(config, folder) == "siglip":
        return _find_siglip(folder, _parse(_siglip.Config, config, folder))
    return _find_clip(folder, _parse(_Config, config, folder))


def kind_of_clip(config: dict[str, Any], folder: Path) -> str:
    """`clip` or `siglip`, which is also the type of SigLIP 2 at a fixed resolution. Raises ConfigError."""
    if config.get("model_type") == "siglip2":
        raise ConfigError(
            f"weights {folder}: NaFlex models, which take images of any shape, are not supported",
            hint="use a SigLIP 2 with a fixed resolution, such as google/siglip2-base-patch16-224",
        )
    if is_image_model(config):
        raise no_text_tower(folder)
    return _parse(_Kind, config, folder).model_type


def _find_siglip(folder: Path, config: _siglip.Config) -> Checkpoint:
    vocabulary = find_vocabulary(folder)
    if vocabulary is None:
        raise ConfigError(
            f"weights {folder}: it has no {VOCABULARY} (SigLIP) or {GEMMA_VOCABULARY} (SigLIP 2)",
            hint="copy this file of the tokenizer from the published model into the folder",
        )
    if read_json(folder / "tokenizer_config.json").get("do_lower_case") is False:
        raise _unsupported(folder, "its tokenizer keeps capital letters")
    architecture = config.architecture(vocabulary) | {"tokenizer": file_hash(vocabulary)}
    preprocess = _preprocess(folder, config.vision_config.image_size, config.processor())
    return Checkpoint(
        str(folder / CONFIG),
        weights_in(folder),
        architecture,
        preprocess,
        of_transformers=True,
        vocabulary=vocabulary,
        cpu_batch=_siglip.CPU_BATCH,
    )


def _find_clip(folder: Path, config: _Config) -> Checkpoint:
    text, vision = config.text_config_dict or config.text_config, config.vision_config_dict or config.vision_config
    if text.hidden_act != vision.hidden_act:
        raise _unsupported(folder, "its towers have different activations")
    _check_vocabulary(folder)
    patches = {"image_size": vision.image_size, "patch_size": vision.patch_size}
    tokens = {"context_length": text.max_position_embeddings, "vocab_size": text.vocab_size}
    architecture = {
        "embed_dim": config.projection_dim,
        "quick_gelu": text.hidden_act == "quick_gelu",
        "vision_cfg": {**vision.sizes(), **patches, "head_width": vision.hidden_size // vision.num_attention_heads},
        "text_cfg": {**text.sizes(), **tokens, "heads": text.num_attention_heads},
    }
    preprocess = _preprocess(folder, vision.image_size, {})
    return Checkpoint(str(folder / CONFIG), weights_in(folder), architecture, preprocess, of_transformers=True)


def weights_in(folder: Path) -> Path:
    """The file of a model's weights. Raises ConfigError."""
    weights = next((folder / name for name in WEIGHTS if exists(folder / name)), None)
    if weights is None:
        hint = "save them as one file: model.save_pretrained(FOLDER, max_shard_size='16GB')"
        raise ConfigError(f"weights {folder}: there is no {' or '.join(WEIGHTS)}", hint=hint)
    return weights


def processor_in(folder: Path) -> dict[str, Any]:
    """The config of a model's image processor; empty if it has none. Raises ConfigError."""
    found = read_json(folder / "processor_config.json").get("image_processor")
    if found and not isinstance(found, dict):
        raise _unsupported(folder, "its image_processor is no dictionary")
    return found or read_json(folder / "preprocessor_config.json")


def _preprocess(folder: Path, side: int, defaults: dict[str, Any]) -> dict[str, Any]:
    """Arguments of open_clip's PreprocessCfg; none, and so OpenAI's, without a processor and without defaults."""
    found = defaults | processor_in(folder)
    if not found:
        return {}
    processor, square = _parse(_Processor, found, folder), {"height": side, "width": side}
    size, crop = (
        value if isinstance(value, int) else {name: n for name, n in value.items() if n}
        for value in (processor.size, processor.crop_size)
    )
    is_cropped = size in (side, {"shortest_edge": side}, square) and crop in (side, square)
    if not (is_cropped if processor.do_center_crop else size == square):
        raise _unsupported(folder, f"its processor does not resize images straight to the model's {side} pixels")
    return {
        "mean": processor.image_mean,
        "std": processor.image_std,
        "interpolation": {2: "bilinear", 3: "bicubic"}[processor.resample],
        "resize_mode": "squash" if size == square else "shortest",
    }


def _check_vocabulary(folder: Path) -> None:
    """Texts go through open_clip's tokenizer, so one in the folder must have the same tokens. Raises ConfigError."""
    model = read_json(folder / "tokenizer.json").get("model")
    theirs = model.get("vocab") if isinstance(model, dict) else read_json(folder / "vocab.json")
    if theirs:
        ours = library().SimpleTokenizer()
        tokens = {token: n for token, n in ours.encoder.items() if n not in ours.all_special_ids}
        if not (isinstance(theirs, dict) and tokens.items() <= theirs.items()):
            raise _unsupported(folder, "its vocabulary is not CLIP's")


def _parse[Parsed: BaseModel](kind: type[Parsed], found: Any, folder: Path) -> Parsed:
    try:
        return kind.model_validate(found)
    except ValidationError as e:
        first = e.errors()[0]
        raise _unsupported(folder, f"{'.'.join(map(str, first['loc']))}: {first['msg']}") from None


def _unsupported(folder: Path, why: str) -> ConfigError:
    return ConfigError(f"weights {folder}: cannot convert this model of transformers: {why}", hint=FOR_OPEN_CLIP)
