"""A learnt prompt: trainable vectors instead of the words before the class name."""

from collections.abc import Callable

import torch
from torch import nn
from torch.nn import functional

from quorate.learning.readout import Cosine
from quorate.learning.setting import Setting
from quorate.schemas.base import Frozen, Plugin
from quorate.schemas.errors import ConfigError


class Prompted(nn.Module):
    """logits = scale * cos(feature, text feature of the class name after the learnt context).

    context: the vectors instead of the words, float32 (M, W), shared by all classes. encode: context -> raw text
    features (K, D); a function instead of a module, so that copies of this model share the text tower. Not stackable,
    because the tower's activations for many clients at once would not fit into memory.
    """

    stackable = False

    def __init__(self, context: torch.Tensor, encode: Callable[[torch.Tensor], torch.Tensor], scale: float) -> None:
        super().__init__()
        self.context = nn.Parameter(context)
        self.encode, self.scale = encode, scale

    def forward(self, x: torch.Tensor) -> torch.Tensor:
        """Features (B, D) -> logits (B, K)."""
        texts = functional.normalize(self.encode(self.context), dim=1)
        return self.scale * functional.normalize(x, dim=1) @ texts.T

    @torch.no_grad()
    def settled(self) -> Cosine:
        """The trained model without the text tower, for predictions."""
        return Cosine(functional.normalize(self.encode(self.context), dim=1), self.scale)


class Prompt(Plugin):
    """Trainable vectors instead of the words before the class name, shared by all classes (CoOp). Starts as zero-shot.

    They start as the words of the first of `model.prompts`. Image features stay cached; each step passes one text per
    class through the frozen text tower.
    """

    paper = "Zhou et al., Learning to Prompt for Vision-Language Models, arXiv 2109.01134"
    deviations = (
        "the vectors always start from the words of the experiment's prompt (`ctx_init` in the paper), never from "
        "noise",
        "the text after the class name stays as in the prompt; the paper has a full stop there",
    )
    learns_words = True
    needs_text = True

    class Params(Frozen):
        """No parameters. There is one vector for each token before `{}`."""

    def build(self, setting: Setting, generator: torch.Generator) -> nn.Module:
        """The model, with M W parameters. Raises ConfigError without words to start from or a suitable text tower."""
        tower, prompt = setting.tower, setting.experiment.model.prompts[0]
        if tower is None:
            raise ConfigError("this backbone's text tower cannot learn prompts")
        words = prompt.partition("{}")[0].strip()
        if not words:
            raise ConfigError(f"prompt {prompt!r} has no words before {{}} to start learning from")
        texts = tuple(prompt.replace("{}", name) for name in setting.classes)
        return Prompted(tower.embed(words), lambda context: tower.encode_steered(texts, context), setting.scale)
