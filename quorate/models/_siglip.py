"""SigLIP as Hugging Face's transformers saves it: its config as an architecture of open_clip, and its tokenizer.

SigLIP 2 at a fixed resolution is the same model with Gemma's tokenizer.
transformers leaves defaults out of its files, so those below must be its own.
"""

import string
from collections.abc import Sequence
from pathlib import Path
from typing import Any, Literal

import torch
from pydantic import BaseModel, Field, PositiveInt

from quorate.models._model_files import GEMMA_VOCABULARY, VOCABULARY
from quorate.models._towers import SIGLIP_NAME

CPU_BATCH = 4
"""With towers of this size, larger batches are no faster on a CPU, and padding them takes seconds."""

TIMM_SIZES = {(768, 12): "base", (1024, 16): "large", (1152, 16): "so400m"}
"""timm's names of image towers, by width and number of heads."""

NAMED_BY_TIMM = {
    (768, 12, 12, 3072, 16): (224, 256, 384, 512),
    (768, 12, 12, 3072, 32): (256,),
    (1024, 16, 24, 4096, 16): (256, 384, 512),
    (1152, 16, 27, 4304, 14): (224, 378, 384),
    (1152, 16, 27, 4304, 16): (256, 384, 512),
}
"""The sizes of images, by the other sizes of SIGLIP_NAME. Never change it: a tower's name is in its fingerprint."""

NO_PUNCTUATION = str.maketrans("", "", string.punctuation)


class _Tower(BaseModel):
    hidden_size: PositiveInt = 768
    intermediate_size: PositiveInt = 3072
    num_attention_heads: PositiveInt = 12
    num_hidden_layers: int = Field(default=12, ge=1, le=256)
    hidden_act: Literal["gelu_pytorch_tanh"] = "gelu_pytorch_tanh"
    layer_norm_eps: float = Field(default=1e-6, ge=1e-6, le=1e-6)


class _Text(_Tower):
    max_position_embeddings: PositiveInt = 64
    vocab_size: PositiveInt = 32000

    def for_open_clip(self) -> dict[str, Any]:
        return {
            "context_length": self.max_position_embeddings,
            "vocab_size": self.vocab_size,
            "hf_tokenizer_name": ".",  # open_clip looks for it in the model's folder
            "width": self.hidden_size,
            "heads": self.num_attention_heads,
            "layers": self.num_hidden_layers,
            "mlp_ratio": (self.intermediate_size + 0.5) / self.hidden_size,  # open_clip multiplies and rounds down
            "no_causal_mask": True,
            "proj_bias": True,
            "pool_type": "last",
            "norm_kwargs": {"eps": self.layer_norm_eps},
            "act_kwargs": {"approximate": "tanh"},
        }


class _Vision(_Tower):
    image_size: PositiveInt = 224
    patch_size: PositiveInt = 16

    def timm_name(self) -> str:
        width, heads = self.hidden_size, self.num_attention_heads
        sizes = (width, heads, self.num_hidden_layers, self.intermediate_size, self.patch_size)
        if self.image_size in NAMED_BY_TIMM.get(sizes, ()):
            return f"vit_{TIMM_SIZES[width, heads]}_patch{self.patch_size}_siglip_{self.image_size}"
        return SIGLIP_NAME.format(*sizes, self.image_size)

    def for_open_clip(self) -> dict[str, Any]:
        return {
            "image_size": self.image_size,
            "timm_model_name": self.timm_name(),
            "timm_pool": "map",
            "timm_proj": "none",
            "act_kwargs": {"approximate": "tanh"},
        }


class Config(BaseModel):
    """The config.json of a SiglipModel."""

    text_config: _Text = _Text()
    vision_config: _Vision = _Vision()

    def architecture(self, vocabulary: Path = Path(VOCABULARY)) -> dict[str, Any]:
        """The model config for open_clip."""
        text = self.text_config.for_open_clip()
        if vocabulary.name == GEMMA_VOCABULARY:  # an export's tokenizer would keep capital letters
            text["tokenizer_kwargs"] = {"clean": "lower"}
        return {
            "embed_dim": self.vision_config.hidden_size,
            "init_logit_bias": -10,
            "custom_text": True,
            "vision_cfg": self.vision_config.for_open_clip(),
            "text_cfg": text,
        }

    def processor(self) -> dict[str, Any]:
        """The defaults of its image processor."""
        square = dict.fromkeys(("height", "width"), self.vision_config.image_size)
        return {"size": square, "do_center_crop": False, "image_mean": (0.5,) * 3, "image_std": (0.5,) * 3}


class Tokenizer:
    """Gives the tokens of transformers' SiglipTokenizer, and is called like those of open_clip.

    A text has no start token, and end tokens fill its context.
    """

    def __init__(self, vocabulary: Path, context_length: int) -> None:
        from sentencepiece import SentencePieceProcessor  # noqa: PLC0415

        self._pieces = SentencePieceProcessor(model_proto=vocabulary.read_bytes())
        self.context_length = context_length
        self.eot_token_id: int = self._pieces.eos_id()

    def __call__(self, texts: Sequence[str], context_length: int | None = None) -> torch.Tensor:
        """N texts -> int64 (N, context length)."""
        length = context_length or self.context_length
        rows = [self._encode(text)[: length - 1] for text in texts]
        return torch.tensor([[*row, self.eot_token_id] + [self._filler] * (length - 1 - len(row)) for row in rows])

    @property
    def _filler(self) -> int:
        return self.eot_token_id

    def _encode(self, text: str) -> list[int]:
        words = text.lower().translate(NO_PUNCTUATION).split()
        return list(self._pieces.encode(" ".join(words)))


class GemmaTokenizer(Tokenizer):
    """Gives the tokens of transformers' Siglip2Tokenizer: lower case, one end token, then padding.

    Punctuation and spaces stay as they are.

    A local folder needs the published `tokenizer.model`. The tokenizer in an export differs in two details: it joins
    white space, and gives a capital sigma at the end of a word its final form.
    """

    @property
    def _filler(self) -> int:
        return int(self._pieces.pad_id())

    def _encode(self, text: str) -> list[int]:
        # Letter by letter, as in transformers: `str.lower` has a special form for the sigma that ends a Greek word.
        return list(self._pieces.encode("".join(map(str.lower, text))))


def load_tokenizer(vocabulary: Path, context_length: int) -> Tokenizer:
    """The tokenizer that a file belongs to."""
    kind = GemmaTokenizer if vocabulary.name == GEMMA_VOCABULARY else Tokenizer
    return kind(vocabulary, context_length)
