"""The work that the check tries, with the code that runs use. Images and features are made up, so it needs no data."""

import math
from collections.abc import Callable, Iterator
from dataclasses import dataclass, replace
from functools import partial

import torch
from PIL import Image
from torch.nn import functional

from quorate.compute.device import CPU
from quorate.compute.tensors import Tensors, generator, norm, on_device
from quorate.data.encoding._statistics import UnitParts
from quorate.infra.plugins import load, with_defaults
from quorate.learning.method import Client, Examples, Method
from quorate.learning.setting import ImageTower, Setting
from quorate.models._base import Backbone
from quorate.models._clip import Clip
from quorate.models._inner_blocks import WithStatistics, inner_blocks
from quorate.schemas.base import Choice
from quorate.schemas.experiment import Experiment
from quorate.schemas.messages import ALL
from quorate.schemas.method_profile import profile_of
from quorate.schemas.splits import FOLDS

CLASSES = ("bird", "boat", "car", "dog", "house", "tree")

TOLERANCE, HALF_TOLERANCE = 0.02, 0.1
"""How far a result may be from the CPU's, as a share of its length: in fp32, and in bf16 or fp16.

On a CPU, SigLIP's features of these images in bf16 are 0.008 from those in fp32.
"""

LORA = {"adapter": "lora", "optimiser": "sgd", "lr": 0.01}
"""The first step of Adam would hide the size of the gradient, and magnify its rounding."""

Work = Callable[[], Tensors]
"""Its result is on the CPU, so the GPU has finished when it returns."""


@dataclass(frozen=True)
class Side:
    """The GPU or the CPU, with its own copy of the backbone."""

    experiment: Experiment
    backbone: Backbone
    device: torch.device

    @property
    def statistics(self) -> tuple[int, ...]:
        """As in `Setting`."""
        return inner_blocks(self.backbone).statistics if self.experiment.model.inner_blocks else ()


@dataclass(frozen=True)
class Trial:
    """prepare: the work on so many items. compared, timed: the numbers of items. obstacle: why it is skipped."""

    name: str
    prepare: Callable[[Side, int], Work]
    compared: int
    timed: int
    obstacle: str = ""
    unit: str = "images"
    tolerance: float = TOLERANCE


def side_on(device: torch.device, experiment: Experiment) -> Side:
    """Load the experiment's backbone, without its weights. The CPU is the reference, so it computes in fp32."""
    choice = experiment.model.backbone
    if device == CPU and choice.name == "open_clip":
        choice = Choice(name=choice.name, params={**choice.params, "precision": "fp32"})
    backbone = load("quorate.models", choice)
    if device == CPU and isinstance(backbone, Clip):
        backbone.stay_on_cpu()
    return Side(experiment, with_defaults(backbone, Backbone), device)


def trials(gpu: Side) -> Iterator[Trial]:
    """All trials. Only two images pass through the CPU's tower, which may need many seconds for each."""
    clip = gpu.backbone
    no_towers = "" if isinstance(clip, Clip) else "this backbone chooses its own device"
    no_training = "" if gpu.device.type == "cuda" else "owners train only on CUDA GPUs"
    no_lora = no_towers or no_training or (clip.untrained and f"the image tower {clip.untrained}")
    weights = clip.checkpoint.precision if isinstance(clip, Clip) else "fp32"
    for unit, prepare, precision in ("images", _images, clip.image_variant or weights), ("texts", _texts, weights):
        tolerance = TOLERANCE if precision == "fp32" else HALF_TOLERANCE
        yield Trial(f"{unit} in {precision}", prepare, 2, 2 * clip.image_batch, no_towers, unit, tolerance)
    yield Trial("fedclip", partial(updates, Choice(name="fedclip"), owners=2), 128, 1024, no_training)
    narrow = Choice(name="fedclip", params={"preset": "narrow"})
    yield Trial("fedclip, narrow", partial(updates, narrow), 128, 1024, no_training)
    yield Trial("logistic", partial(updates, Choice(name="logistic")), 128, 1024, no_training)
    yield Trial("LoRA", partial(updates, Choice(name="fedavg", params=LORA)), 2, 8, no_lora)
    yield Trial("method lora", _tuning, 2, 32, no_lora, tolerance=HALF_TOLERANCE)


def difference(found: Tensors, expected: Tensors) -> float:
    """The largest distance of a tensor from the expected one, as a share of that one's length; NaN if any has a NaN.

    A tensor that is almost zero holds mostly rounding, so its length counts as a thousandth of the longest.
    """
    lengths = torch.stack([tensor.double().norm() for tensor in expected.values()])
    distances = torch.stack([(found[name].double() - tensor).norm() for name, tensor in expected.items()])
    return float((distances / lengths.clamp(min=lengths.max() / 1000)).max())


def _images(side: Side, count: int) -> Work:
    clip, pixels = side.backbone, _pixels(side, count)
    encoder = WithStatistics(clip) if side.statistics and isinstance(clip, Clip) else clip

    def encode() -> Tensors:
        features = encoder.encode_images(pixels)
        return {"embedding": features[:, : clip.dim], "statistics": features[:, clip.dim :]}

    return encode


def _texts(side: Side, count: int) -> Work:
    texts = [f"a photo of a {CLASSES[number % len(CLASSES)]}" for number in range(count)]
    return lambda: {"embedding": side.backbone.encode_texts(texts)}


def updates(choice: Choice, side: Side, count: int, owners: int = 1) -> Work:
    """The first task that trains, of owners who have `count` images together."""
    return partial(_train, *clients_of(choice, side, count, owners))


def clients_of(choice: Choice, side: Side, count: int, owners: int = 1) -> tuple[Method, list[Client]]:
    """The method and the owners of that task."""
    method: Method = load("quorate.learning.methods", choice)
    setting, size = _setting(side, choice, method), count // owners
    x, numbers = _features(setting, size) if method.traits.cached else _pixels(side, size), torch.arange(size)
    train = Examples(x, numbers % len(CLASSES)).to(side.device)
    client = Client(
        name="", base=int(method.traits.probes), setting=setting.to(side.device),
        train=train, val=Examples(train.x[:1], train.y[:1]),
        incoming=on_device(method.init(setting).tensors[ALL], side.device),
        folds=(numbers % FOLDS).to(side.device) if method.traits.cross_validates else None,
    )  # fmt: skip
    return method, [replace(client, name=f"owner-{number}") for number in range(owners)]


def lora_choice(side: Side) -> Choice:
    """The experiment's `lora`, or else that of `quorate init`."""
    own = side.experiment.method
    return own if profile_of(own.name).tunes_tower else Choice(name="lora", params={"fast_attention": True})


def _tuning(side: Side, count: int) -> Work:
    """A task of the method `lora`, in bf16 where a run has it.

    Adam turns a gradient near zero into a whole step of either sign. So only the loss and the step's length count.
    """
    task = updates(lora_choice(side), side, count)

    def summary() -> Tensors:
        sent = task()
        return {"loss": sent.pop("loss"), "length": torch.tensor(norm(sent))}

    return summary


def _train(method: Method, clients: list[Client]) -> Tensors:
    sent: Tensors = {}
    for client, update in zip(clients, method.train_many(clients), strict=True):
        if isinstance(update, Exception):
            raise update
        sent |= {f"{client.name}/{name}": tensor.cpu() for name, tensor in update.tensors.items()}
        if method.traits.probes:
            sent["loss"] = torch.tensor(update.metrics.get("loss", math.nan))
    return sent


def _setting(side: Side, choice: Choice, method: Method) -> Setting:
    """A setting with made-up class texts, so that both sides start from the same numbers."""
    clip, traits = side.backbone, method.traits
    changes = {"method": choice, "objective": "single_label", "use_all_labels": traits.cross_validates}
    texts = functional.normalize(torch.randn(len(CLASSES), clip.dim, generator=generator(0, "texts")), dim=1)
    return Setting(
        experiment=side.experiment.model_copy(update=changes), classes=CLASSES, texts=texts, scale=10.0, dim=clip.dim,
        fingerprint="", vision=clip if isinstance(clip, ImageTower) else None,
        statistics=side.statistics if traits.inner_blocks else (),
    )  # fmt: skip


def _features(setting: Setting, count: int) -> torch.Tensor:
    widths = (setting.dim, *setting.statistics)
    return UnitParts(widths).forward(torch.randn(count, sum(widths), generator=generator(0, "features")))


def _pixels(side: Side, count: int) -> torch.Tensor:
    colours = torch.randint(256, (count, 8, 8, 3), generator=generator(0, "images"), dtype=torch.uint8)
    return torch.stack([side.backbone.preprocess(Image.fromarray(image)) for image in colours.numpy()])
