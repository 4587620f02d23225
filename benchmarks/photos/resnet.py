"""What people do when they can pool their images: fine-tune all layers of a ResNet-18."""

from collections.abc import Sequence
from statistics import fmean

import timm
import torch
from PIL import Image
from torch import nn
from torch.nn import functional
from torchvision.transforms import v2

from quorate.data.splitting.owners import Owner
from quorate.learning.method import Examples

MODEL, SIDE, EPOCHS, BATCH, LR = "resnet18.a1_in1k", 112, 15, 32, 2e-3

PREPARE = v2.Compose(
    [
        v2.Resize((SIDE, SIDE)),
        v2.ToImage(),
        v2.ToDtype(torch.float32, scale=True),
        v2.Normalize(timm.data.IMAGENET_DEFAULT_MEAN, timm.data.IMAGENET_DEFAULT_STD),
    ]
)
AUGMENT = v2.Compose([v2.RandomResizedCrop(SIDE, scale=(0.6, 1.0)), v2.RandomHorizontalFlip()])


def fine_tuned(owners: Sequence[Owner], seed: int) -> dict[str, float]:
    """The owners' mean test accuracy after the epoch with the best validation accuracy. The last such epoch wins."""
    torch.manual_seed(seed)
    train, val = _examples(owners, "train"), _examples(owners, "val")
    model = timm.create_model(MODEL, pretrained=True, num_classes=len(owners[0].images.classes))
    model.to(memory_format=torch.channels_last)
    optimiser = torch.optim.AdamW(model.parameters(), LR, weight_decay=0.05)
    steps = len(train) // BATCH
    schedule = torch.optim.lr_scheduler.OneCycleLR(optimiser, LR, total_steps=EPOCHS * steps, pct_start=0.15)
    best, weights = {"validation": 0.0}, model.state_dict()
    for epoch in range(1, EPOCHS + 1):
        model.train()
        for batch in torch.randperm(len(train)).tensor_split(steps):
            optimiser.zero_grad()
            logits = model(torch.stack([_augmented(image) for image in train.x[batch]]))
            functional.cross_entropy(logits, train.y[batch], label_smoothing=0.1).backward()  # type: ignore[no-untyped-call]
            optimiser.step()
            schedule.step()
        if (validation := _accuracy(model, val)) >= best["validation"]:
            best = {"validation": validation, "epoch": epoch}
            weights = {name: tensor.clone() for name, tensor in model.state_dict().items()}
    model.load_state_dict(weights)
    tested = [owner for owner in owners if len(owner.parts.test)]
    return best | {"resnet": fmean(_accuracy(model, _examples([owner], "test")) for owner in tested)}


def _examples(owners: Sequence[Owner], part: str) -> Examples:
    chosen = [(owner.images, index) for owner in owners for index in getattr(owner.parts, part)]
    pixels = [PREPARE(Image.open(images.paths[index]).convert("RGB")) for images, index in chosen]
    return Examples(torch.stack(pixels), torch.tensor([int(images.labels[index]) for images, index in chosen]))


def _augmented(image: torch.Tensor) -> torch.Tensor:
    """Cells and satellite pictures have no top, so they are turned too."""
    return torch.rot90(AUGMENT(image), int(torch.randint(4, ())), dims=(1, 2))


@torch.no_grad()
def _accuracy(model: nn.Module, examples: Examples) -> float:
    logits = torch.cat([model.eval()(x) for x in examples.x.split(BATCH)])  # type: ignore[no-untyped-call]
    return float((logits.argmax(dim=1) == examples.y).float().mean())
