"""CLIP without any training."""

import torch
from torch import nn

from quorate.learning.method import Client, Method, Traits, Update
from quorate.learning.readout import Cosine
from quorate.learning.setting import Setting
from quorate.schemas.base import Frozen
from quorate.schemas.method_profile import MethodProfile
from quorate.schemas.objective import OBJECTIVES


class ZeroShot(Method):
    """Zero-shot CLIP, by the cosine with the class texts. Nothing is trained, so the run ends at version 0."""

    when = "To see what CLIP knows without training. Try `quorate run starter --set method=zero_shot`."
    costs = "Encoding every image once."
    sends = "Only accuracies."
    paper = "Radford et al., Learning Transferable Visual Models From Natural Language Supervision, arXiv 2103.00020"
    deviations = ("one prompt by default; the paper averages 80 for ImageNet. `model.prompts` takes any number",)
    profile = MethodProfile(
        settings={"rounds.versions": 0},
        baseline="untrained",
        unused_plugins=("aggregator", "codec", "selector"),
        needs_text=True,
    )
    traits = Traits(trains=False, objectives=OBJECTIVES)

    class Params(Frozen):
        """No parameters."""

    def build(self, setting: Setting, group: str, generator: torch.Generator) -> nn.Module:
        """The cosine readout, which has no parameters."""
        return Cosine(setting.texts, setting.scale)

    def train(self, client: Client) -> Update:
        """An empty update. No run asks for it."""
        return Update(tensors={}, weight=float(len(client.train)))
