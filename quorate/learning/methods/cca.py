"""Image-text retrieval in two rounds: owners send sums, and then score the candidates that the server fits to them."""

from collections.abc import Mapping
from dataclasses import replace
from typing import Annotated

import torch
from pydantic import Field
from torch import nn

from quorate.compute.tensors import Tensors, below, omit, prefixed
from quorate.learning.linear import cca
from quorate.learning.method import TRIAL, Client, Method, State, Traits, Update, added
from quorate.learning.methods._moments import MAX_IMAGES
from quorate.learning.setting import Setting
from quorate.schemas.base import Frozen
from quorate.schemas.messages import ALL
from quorate.schemas.method_profile import MethodProfile

TRAIN, VAL, GAINS = "gram", "validation_gram", "gains"
"""What an owner sends: once the second moments of both parts of its images, and then the change of its `cca.gains`."""


class Cca(Method):
    """Matches images with captions by canonical correlation analysis, as if all were in one place.

    In round 1, owners send the second moments of their training pairs and of their validation pairs. The server fits a
    few candidates to the first. In round 2, owners score these on their validation images. If one is clearly better
    than zero-shot, the server fits it again to all pairs. Otherwise the model stays zero-shot.
    """

    when = "Images have captions, and you want to search them by text. It needs two rounds and no tuning."
    costs = (
        "Owners: one pass over their features, and one search per candidate. The orchestrator: a few matrix "
        "decompositions, whose time grows with the cube of the length of a feature."
    )
    sends = (
        "Up, once: the second moments of the features of images and captions, for the training and for the validation "
        "images. Somebody who has an image can tell from these sums whether it was used, and can pick its caption from "
        "a list. Up, in round 2: each candidate's gain over zero-shot. Down: the candidates."
    )
    paper = "Hotelling, Relations Between Two Sets of Variates, Biometrika 28 (1936); the sum over owners is Quorate's"
    deviations = (
        "both covariances get a ridge, and each canonical direction is weighted by its correlation",
        "the score is a mean of the cosine of the canonical variates and that of the backbone's centred embeddings",
    )
    profile = MethodProfile(
        settings={"rounds.tolerance": 0.5, "rounds.min_updates": 2},
        sends_sums=True,
        needs_text=True,
        sums_validation_images=True,
        model_params=(),
    )
    traits = Traits(
        lossy=False, discounted=False, aggregates=False, incremental=True, once=(TRAIN, VAL), inner_blocks=True,
        objectives=("captions",),
    )  # fmt: skip
    _takes_chunks = True

    class Params(Frozen):
        """The candidates.

        shrinkages: the ridge of each, as a multiple of the features' mean variance. Few images need a larger one.
        share: the most weight of the learned cosine in the score; the rest is the backbone's own. A higher share gains
        little, and harms searches for topics that no caption has.
        """

        shrinkages: tuple[Annotated[float, Field(ge=1e-4, le=1e4)], ...] = Field(
            default=cca.SHRINKAGES, min_length=1, max_length=8
        )
        share: float = Field(default=cca.SHARE, gt=0, lt=1)

    params: Params

    def build(self, setting: Setting, group: str, generator: torch.Generator) -> cca.Projections:
        """Both sides, which start as zero-shot."""
        return cca.Projections(setting.dim, setting.scale, setting.statistics)

    def restore(self, setting: Setting, group: str, tensors: Tensors) -> nn.Module:
        """The model, without the candidates."""
        return super().restore(setting, group, omit(tensors, TRIAL))

    def form(self, model: Tensors) -> Tensors:
        """The sums."""
        size = len(model["image_side.mean"]) + len(model["text_side.mean"]) + 1
        gram = torch.empty(size * (size + 1) // 2, device="meta")
        return {TRAIN: gram, VAL: gram, GAINS: torch.empty(len(self.params.shrinkages), 3, device="meta")}

    def train(self, client: Client) -> Update:
        """Send the moments; or, once the candidates have learned from them, how the owner's scores have changed."""
        model = self.build(client.setting, client.group, torch.Generator())
        train, val = cca.with_validation(client.train, client.val)
        dtype = client.update_dtype
        if client.private:
            candidates = [below(f"{TRIAL}{number}.", client.incoming) for number in range(len(self.params.shrinkages))]
            gains = cca.gains(model, candidates, val, dtype)
            sent = {GAINS: gains - client.private[GAINS].cpu()}
        else:
            gains = torch.zeros(self.form(client.incoming)[GAINS].shape)
            parts = {TRAIN: train, VAL: val}
            sent = {name: cca.second_moments(model, part, dtype).to(dtype) for name, part in parts.items()}
            sent[GAINS] = gains
        return Update(tensors=sent, weight=float(len(client.train)), private={GAINS: gains})

    def implausible(self, update: Tensors, model: Tensors) -> str:
        """No moment exceeds the number of images, which is the last one."""
        for gram in (update[name] for name in (TRAIN, VAL) if name in update):
            if gram.abs().max() > min(1.001 * float(gram[-1]), MAX_IMAGES):
                return f"these moments are impossible for {float(gram[-1]):g} images"
        return f"a score is above {MAX_IMAGES:g}" if update[GAINS].abs().max() > MAX_IMAGES else ""

    def merge(self, state: State, folded: Mapping[str, Tensors], server_lr: float) -> State:
        """Add the sums, fit the candidates if an owner is new, and fit the best one to all pairs."""
        if not any(t.any() for t in folded[ALL].values()):  # the run only waits for another owner
            return state
        sums, model = added(state.server, folded[ALL]), dict(state.tensors[ALL])
        dim, shrinkages, share = len(model["text_side.mean"]), self.params.shrinkages, self.params.share
        if TRAIN in folded[ALL]:
            for number, candidate in enumerate(cca.fit(sums[TRAIN], dim, shrinkages, share)):
                model |= prefixed(f"{TRIAL}{number}.", candidate)
        model |= cca.best_model(sums[TRAIN] + sums[VAL], sums[GAINS], dim, shrinkages, share)
        return replace(state, tensors={ALL: model}, server=sums)

    def model_change(self, before: State, after: State) -> float:
        """1 if the candidates are new, so that the owners must score them; else 0."""
        return float(TRAIN not in before.server or not before.server[TRAIN].equal(after.server[TRAIN]))
