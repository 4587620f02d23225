"""Whether the heat maps of ResNets find drawn shapes and a stamp, beside Grad-CAM: docs/reference/measurements.md.

The form of the maps and the stage of Grad-CAM were chosen on the training images. This scores as many new ones.

On the stamp, `--method lora` had 57 hits of 60 and Grad-CAM 48. With OpenAI's RN50 both had 60 (Intel Xeon):

    --task stamp --backbone '{name: open_clip, params: {weights: /path/to/RN50}}'
"""

import json
from collections import defaultdict
from collections.abc import Callable
from contextlib import chdir
from pathlib import Path

import click
import numpy as np
import torch
import yaml
from PIL import Image, ImageDraw
from torch.nn import functional

import quorate
from benchmarks.photos.experiments import LAST_ONLY
from benchmarks.photos.lora import FOLDER
from benchmarks.photos.maps import Array, Trial, patches_of
from quorate.infra import logs
from quorate.learning.inference.heat_maps import Mapper
from quorate.models._patch_weights import is_coarse

SIDE, TRAINED = 128, 120
TASKS = ("fixed", "moving", "stamp")
QUARTERS = np.array([(0, 0), (64, 64), (0, 64), (64, 0)])

Scene = tuple[Image.Image, dict[str, Image.Image]]
"""An image, and the mask of each of its labels."""


@click.command()
@click.argument("sets", type=FOLDER)
@click.argument("out", type=FOLDER)
@click.option("--task", "tasks", multiple=True, default=TASKS, type=click.Choice(TASKS), help="May be repeated.")
@click.option("--backbone", default="small", help="The value of model.backbone, in YAML.")
@click.option("--method", default="logistic")
def main(sets: Path, out: Path, tasks: tuple[str, ...], backbone: str, method: str) -> None:
    """SETS has eurosat. OUT is a new folder."""
    logs.set_up_library()
    drawn, model = scenes(sets, 2 * TRAINED), {"backbone": yaml.safe_load(backbone)}
    out.mkdir(parents=True, exist_ok=True)
    with chdir(out):
        for task in tasks:
            table = save(drawn[task][:TRAINED], Path(task))
            written = quorate.init(table, backbone="small", method=method, verbose=False)
            result = quorate.run(written, name=task, model=model, evaluate=LAST_ONLY, verbose=False)
            click.echo(json.dumps({"task": task} | hits(result, trials(drawn[task][TRAINED:]))))


def hits(result: quorate.Result, some: list[Trial]) -> dict[str, float]:
    """How many maps have their hottest patch on the evidence."""
    mapper = Mapper(result._classifier, is_trial=True)
    found = defaultdict[str, float](float, count=len(some))
    for image, name, truth in some:
        assert truth is not None
        heat = mapper(pixels := result.model.preprocess(image), name).heat
        shown = patches_of(truth, heat)
        found["map"] += shown.flat[heat.argmax()]
        found["Grad-CAM"] += shown.flat[grad_cam(mapper, pixels, name, len(heat)).argmax()]
        found["chance"] += shown.mean()
    return {kind: round(float(count), 1) for kind, count in found.items()}


def grad_cam(mapper: Mapper, pixels: torch.Tensor, name: str, side: int) -> Array:
    """Selvaraju et al., arXiv 1610.02391, at the last stage, or at the second of a ResNet for small images."""
    tower, outputs = mapper.clip._model.visual, []
    stage = tower.layer2 if is_coarse(mapper.clip) else tower.layer4
    with stage.register_forward_hook(lambda _, __, output: outputs.append(output.requires_grad_())):
        score = mapper._scores(tower(pixels[None]), mapper.model.facts.classes.index(name))
    (gradient,) = torch.autograd.grad(score, outputs)
    heat = (gradient.mean(dim=(2, 3), keepdim=True) * outputs[0]).sum(dim=1, keepdim=True).relu()
    return functional.interpolate(heat, side, mode="bilinear").detach().numpy()


def shapes(number: int, corners: Array, draw: np.random.Generator) -> Scene:
    """A white image with a disc in one quarter, a wedge in another, both or neither."""
    image, masks = Image.new("RGB", (SIDE, SIDE), "white"), {}
    image.putpixel((number % SIDE, SIDE - 1), (number // SIDE, 0, 0))  # so that blank images are no copies
    for bit, name, corner in zip((1, 2), ("disc", "wedge"), corners.tolist(), strict=False):
        if number & bit:
            image.paste(_shape(name, draw), corner)
            masks[name] = _mask(corner, 64)
    return image, masks


def _shape(name: str, draw: np.random.Generator) -> Image.Image:
    image = Image.new("RGB", (64, 64), tuple(draw.integers(120, 230, 3).tolist()))
    colour = tuple(draw.integers(0, 110, 3).tolist())
    x, y, side = draw.integers((4, 4, 26), (20, 20, 40)).tolist()
    if name == "disc":
        ImageDraw.Draw(image).ellipse([x, y, x + side, y + side], colour)
    else:
        ImageDraw.Draw(image).polygon([(x, y + side), (x + side, y + side), (x + side // 2, y)], colour)
    return image


def stamped(number: int, file: Path, draw: np.random.Generator) -> Scene:
    """A photograph. Every other one has a white ring on black, a quarter as wide, at a random place."""
    image = Image.open(file).convert("RGB").resize((SIDE, SIDE))
    if number % 2:
        return image, {"plain": Image.new("L", image.size)}
    stamp = Image.new("RGB", (32, 32))
    x, y = draw.integers(0, SIDE - 32, 2).tolist()
    ImageDraw.Draw(stamp).ellipse([3, 3, 28, 28], outline="white", width=5)
    image.paste(stamp, (x, y))
    return image, {"stamped": _mask((x, y), 32)}


def _mask(corner: tuple[int, int], side: int) -> Image.Image:
    mask = Image.new("L", (SIDE, SIDE))
    mask.paste(Image.new("L", (side, side), 255), corner)
    return mask


def scenes(sets: Path, count: int) -> dict[str, list[Scene]]:
    """The images of each task. The first TRAINED are for training."""
    draw = np.random.default_rng(0)
    photos = draw.permutation(sorted(map(str, sets.glob("eurosat/**/*.jpg"))))
    makers: dict[str, Callable[[int], Scene]] = {
        "fixed": lambda number: shapes(number, QUARTERS, draw),
        "moving": lambda number: shapes(number, draw.permutation(QUARTERS), draw),
        "stamp": lambda number: stamped(number, Path(photos[number]), draw),
    }
    return {task: [make(number) for number in range(count)] for task, make in makers.items()}


def save(some: list[Scene], folder: Path) -> Path:
    """Write the images and their table, which is returned."""
    folder.mkdir(parents=True, exist_ok=True)
    rows = ["file,labels"]
    for number, (image, masks) in enumerate(some):
        image.save(folder / f"{number}.png")
        rows.append(f"{folder.name}/{number}.png,{'|'.join(masks)}")
    folder.with_suffix(".csv").write_text("\n".join(rows), encoding="utf-8")
    return folder.with_suffix(".csv")


def trials(some: list[Scene]) -> list[Trial]:
    """One for each label that has a place. Shapes count only in images that have both."""
    full = [(image, masks) for image, masks in some if len(masks) == 2 or "stamped" in masks]
    return [Trial(image, name, np.asarray(mask) > 0) for image, masks in full for name, mask in masks.items()]


if __name__ == "__main__":
    main()
