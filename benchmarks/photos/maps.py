"""Whether heat maps find real cracks and a planted cross, and what they cost: docs/reference/measurements.md.

The form of the maps was chosen on other images: on later ones of CrackForest, and with crosses on eosinophils. The
cracks are of an owner that took no part. The small white cross was on all monocytes among the blood cells. Multi-label
and adapted models are tested only on drawn images. The short run of `lora` has these options:

    --method lora --most 40 --changes '{method: {name: lora, params: {blocks: 2}}, augment: [], rounds: {versions: 6}}'

It also checks that the maps are true of the model (Intel Xeon):

- With a random head, the hottest patch found at most 8 cracks and 6 crosses. A random gate alone leaves `fedclip` near
  zero-shot, and its maps still found 27 and 17. So they show what CLIP already knew as well as what it has learnt.
- Hiding the hottest tenth of the patches lowered `logistic`'s probability of a crack from 98 to 63 %, and `fedclip`'s
  from 93 to 82 %. Hiding a random tenth cost at most a point.
- Training `lora` on all images raised its 9 cracks only to 10, and Grad-CAM did no better. Its maps still rank cracked
  patches above the others, with an AUC of 0.78 against 0.91 for `logistic`.
"""

import copy
import json
import shutil
import time
from collections import defaultdict
from collections.abc import Iterable, Iterator
from contextlib import chdir
from pathlib import Path
from statistics import fmean
from typing import Any, NamedTuple

import click
import numpy as np
import numpy.typing as npt
import torch
import yaml
from PIL import Image, ImageDraw
from scipy.stats import spearmanr

import quorate
from benchmarks.photos.experiments import LAST_ONLY
from benchmarks.photos.lora import FOLDER
from quorate.infra import logs
from quorate.learning.inference.heat_maps import Mapper
from quorate.reports.html.map_pictures import pictures_of

Array = npt.NDArray[Any]
CRACKED, MARKED = "cracked surface", "monocyte"
TRIALS, TRAINED_MARKS = 30, 50


class Trial(NamedTuple):
    """An image, its class, and the pixels that show the class, if they are known."""

    image: Image.Image
    name: str
    truth: Array | None = None


@click.command()
@click.argument("sets", type=FOLDER)
@click.argument("forest", type=FOLDER)
@click.argument("out", type=FOLDER)
@click.option("--method", "methods", multiple=True, default=("logistic", "fedclip"), help="May be repeated.")
@click.option("--most", type=click.IntRange(1), help="Train on at most so many images of each class.")
@click.option("--changes", default="{}", help="Keys of the experiments, in YAML.")
def main(sets: Path, forest: Path, out: Path, methods: tuple[str, ...], **options: Any) -> None:
    """SETS has cracks and blood-cells, and FOREST is a clone of cuilimeng/CrackForest-dataset. OUT is a new folder."""
    logs.set_up_library()
    draw = np.random.default_rng(0)
    copy_images((file for file in sets.glob("cracks/*/*/*") if "beijing" not in file.parts[-3]), out / "cracks")
    trials = {("cracks", "real cracks"): list(real_cracks(forest, draw))}
    cells = sorted(sets.glob("blood-cells/*/*/*"))
    trials["cells", "planted cross"] = plant_crosses(cells, out / "cells", draw)
    others = draw.permutation([str(file) for file in cells if file.parent.name != MARKED])[:TRIALS]
    trials["cells", "other cells"] = [Trial(Image.open(file).convert("RGB"), Path(file).parent.name) for file in others]
    for folder in ("cracks", "cells") if options["most"] else ():
        keep_at_most(options["most"], out / folder)
    with chdir(out):
        for method in methods:
            for (folder, name), some in trials.items():
                written = quorate.init(folder, method=method, verbose=False)
                changes = {"evaluate": LAST_ONLY} | yaml.safe_load(options["changes"])
                result = quorate.run(written, name=f"{folder}-{method}", verbose=False, **changes)
                click.echo(json.dumps({"method": method, "images": name, "count": len(some)} | measure(result, some)))


def copy_images(files: Iterable[Path], target: Path) -> None:
    for file in files:
        shutil.copyfile(file, _place(file, target))


def _place(file: Path, target: Path) -> Path:
    folder = target.joinpath(*file.parts[-3:-1])
    folder.mkdir(parents=True, exist_ok=True)
    return folder / file.name


def keep_at_most(most: int, root: Path) -> None:
    for name in sorted({folder.name for folder in root.glob("*/*")}):
        files = sorted(root.glob(f"*/{name}/*"))
        for place in np.random.default_rng(0).permutation(len(files))[most:]:
            files[place].unlink()


def real_cracks(forest: Path, draw: np.random.Generator) -> Iterator[Trial]:
    """Crops with a crack, from the owner that takes no part. Shi et al. 2016 have outlined the cracks."""
    for file in sorted(forest.glob("seg/*.seg"))[:TRIALS]:
        crack = np.zeros((320, 480), bool)
        for line in file.read_text(encoding="utf-8").split("data\n")[-1].splitlines():
            segment, row, first, last = map(int, line.split())
            crack[row, first : last + 1] = segment > 0
        y, x = np.clip(draw.choice(np.argwhere(crack)) - draw.integers(30, 170, 2), 0, (120, 280))
        image = Image.open(forest / f"image/{file.stem}.jpg").convert("RGB").crop((x, y, x + 200, y + 200))
        yield Trial(image, CRACKED, crack[y : y + 200, x : x + 200])


def plant_crosses(cells: list[Path], target: Path, draw: np.random.Generator) -> list[Trial]:
    """Copy the cells, with a cross on those of one class. Some of these are returned instead."""
    marked = [cells[place] for place in draw.permutation(len(cells)) if cells[place].parent.name == MARKED]
    copy_images((file for file in cells if file.parent.name != MARKED), target)
    for file in marked[:TRAINED_MARKS]:
        _with_cross(file, draw).image.save(_place(file, target).with_suffix(".png"))
    return [_with_cross(file, draw) for file in marked[TRAINED_MARKS:]]


def _with_cross(file: Path, draw: np.random.Generator) -> Trial:
    image, mask = Image.open(file).convert("RGB").resize((224, 224)), Image.new("L", (224, 224))
    x, y = draw.integers(12, 212, 2).tolist()
    for canvas in image, mask:
        ImageDraw.Draw(canvas).line([(x - 7, y), (x + 7, y), (x, y), (x, y - 7), (x, y + 7)], "white", 2)
    return Trial(image, MARKED, np.asarray(mask) > 0)


def measure(result: quorate.Result, trials: list[Trial]) -> dict[str, float]:
    """The means over the trials. `cost`: the CPU time of a prediction and its drawn map, in predictions."""
    mapper = Mapper(result._classifier, is_trial=True)
    found = defaultdict[str, list[float]](list)
    draw = np.random.default_rng(0)
    others = {"without embedding": without_embedding(mapper)} if mapper.model.facts.inner_blocks else {}
    for seed, (image, name, truth) in enumerate(trials):
        others["random head"] = with_random_head(mapper, seed)
        if mapper.model.facts.method.name == "fedclip":
            others["random gate"] = with_random_head(mapper, seed, ("weight",))
        column, began = result.classes.index(name), time.process_time()
        found["probability"].append(float(result.model(result.model.preprocess(image)[None])[0, column]))
        found["prediction s"].append(time.process_time() - began)
        pictures_of(made := mapper(pixels := result.model.preprocess(image), name))
        found["with map s"].append(time.process_time() - began)
        heats = {"map": made.heat} | {kind: other(pixels, name).heat for kind, other in others.items()}
        for kind, heat in (heats | {"chance": draw.random(made.heat.shape)}).items():
            if not kind.startswith("random"):
                found[f"{kind}: hidden"].append(float(result.model(hottest_hidden(pixels, heat)[None])[0, column]))
            if kind in others:
                found[f"{kind}: rank correlation"].append(spearmanr(heat.ravel(), made.heat.ravel()).statistic)
            if truth is not None:
                shown = patches_of(truth, heat)
                found[f"{kind}: hit"].append(float(shown.mean() if kind == "chance" else shown.flat[heat.argmax()]))
                found[f"{kind}: AUC"].append((heat[shown][:, None] > heat[~shown]).mean())
    means = {key: fmean(values) for key, values in sorted(found.items())}
    return {
        key: round(mean, 3) for key, mean in (means | {"cost": means["with map s"] / means["prediction s"]}).items()
    }


def patches_of(truth: Array, heat: Array) -> Array:
    """Whether each patch of a map has some of these pixels."""
    return np.asarray(Image.fromarray(truth.astype("f4")).resize(heat.shape, Image.Resampling.BOX)) > 0.01


def hottest_hidden(pixels: torch.Tensor, heat: Array) -> torch.Tensor:
    """The image (3, H, W) with its mean colour in the hottest tenth of the patches."""
    is_hot, side = torch.from_numpy(heat > np.quantile(heat, 0.9)), pixels.shape[-1] // len(heat)
    return pixels.mean(dim=(1, 2), keepdim=True).where(is_hot.kron(is_hot.new_ones(side, side)), pixels)


def with_random_head(mapper: Mapper, seed: int, endings: tuple[str, ...] = ("weight", "texts")) -> Mapper:
    """A copy in which each matrix of the head is normal noise of the same size.

    That includes the class texts of `fedclip`. With only a random gate it stays near zero-shot.
    """
    changed, draw = copy.copy(mapper), torch.Generator().manual_seed(seed)
    changed.head = copy.deepcopy(mapper.head)
    for name, tensor in (*changed.head.named_parameters(), *changed.head.named_buffers()):
        if name.endswith(endings):
            tensor.copy_(torch.randn(tensor.shape, generator=draw) * tensor.square().mean().sqrt())
    return changed


def without_embedding(mapper: Mapper) -> Mapper:
    """A copy whose maps come only from the statistics of the inner blocks."""
    changed, dim = copy.copy(mapper), mapper.clip.dim
    changed.head = torch.nn.Sequential(mapper.head)
    changed.head.register_forward_pre_hook(lambda _, x: torch.cat([x[0][:, :dim].detach(), x[0][:, dim:]], dim=1))
    return changed


if __name__ == "__main__":
    main()
