"""Measures the work on a GPU: `python -m scripts.bench_gpu` (minutes on a card; random weights and pixels).

Its ceiling (matrix products, per precision), clients trained together and alone, images per second of training inside
the tower, FedCLIP's training with both towers in every step against ours on kept features, images per second through
ViT-B/32 and ViT-L/14 against the ceiling, from files to kept features, and memory.
"""

import tempfile
import time
from collections.abc import Callable, Iterator
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from statistics import median

import torch

from benchmarks import encode, epoch
from benchmarks.encode import photos, random_weights
from benchmarks.machine import Where, here
from benchmarks.markdown import place, table
from quorate import __version__
from quorate.compute import device as devices
from quorate.compute.device import CPU
from quorate.compute.tensors import generator, on_device
from quorate.infra.plugins import load
from quorate.learning.adapters.gate import AttentionGate
from quorate.learning.batched_training import fit_many
from quorate.learning.method import Client, Examples, Method, Update
from quorate.learning.setting import Setting
from quorate.learning.training import Recipe
from quorate.models._clip import DTYPES, Clip
from quorate.schemas.base import Choice, Frozen
from quorate.schemas.experiment import Experiment
from quorate.schemas.messages import ALL

GIGAFLOPS = {"ViT-B-32": 8.82, "ViT-L-14": 162.03}
"""Of one image through the image tower, from open_clip's own profile; 1 multiply-add = 2."""
NOT_MEASURED = "not measured on this version"
FILES, SIDE, STEPS = 1000, 500, 8
"""JPEG files and their pixels a side; steps of 32 images of the other way in a repetition."""
REPETITIONS, DIM, IMAGES_OF_A_CLIENT, CLASSES = 5, 512, 32, 10
ALONE = (("linear", 512), ("residual", 512), ("gate", 512), ("gate", 1024))
"""Adapters that one client trains alone, and the length of a feature: which of them are worth a GPU?"""
INSIDE = (("lora", "fp32"), ("lora", "bf16"), ("tower", "fp32"), ("tower", "bf16"))
"""Adapters inside the image tower, with their precision."""
IMAGES_ALONE, IMAGES_INSIDE = 320, 128


class Rate(Frozen):
    """One figure, in its unit. share: of the ceiling of its precision. megabytes: most memory on the card."""

    what: str
    precision: str
    figure: float
    unit: str
    share: float | None = None
    megabytes: float | None = None


class Card(Frozen):
    """All figures of one card. version: of Quorate."""

    where: Where
    version: str = "0.1.0"
    device: str
    small: bool
    rates: tuple[Rate, ...]


def measure(device: torch.device, *, small: bool) -> Iterator[Rate]:
    """Measure one figure after the other. small: as little as possible, to test the script."""
    precisions = [str(p) for p in DTYPES] if device.type == "cuda" else ["fp32"]
    ceilings = {p: ceiling(device, p, 256 if small else 8192) for p in precisions}
    for p, found in ceilings.items():
        yield Rate(what="matrix product", precision=p, figure=found, unit="TFLOP/s")
    for clients in (8,) if small else (2, 64, 512, 4096):
        with suppress(torch.OutOfMemoryError):  # 4,096 gates need more memory than most cards have
            yield training(device, clients)
    for adapter, dim in ALONE[:1] if small else ALONE:
        yield from (alone(where, adapter, dim) for where in dict.fromkeys((device, CPU)))
    if small:
        tiny = load("quorate.models", Choice(name="tiny"))
        yield inside_tower(tiny, *INSIDE[0])
        yield encoding(device, tiny, "tiny", "fp32", ceilings["fp32"])
        return
    yield training(CPU, 64)
    with tempfile.TemporaryDirectory(prefix="quorate-bench-") as folder:
        yield from (inside_tower(_clip("ViT-B-32", "fp32", Path(folder)), *which) for which in INSIDE)
        for part in (_against_both_towers, _encodings, _from_files):
            yield from part(Path(folder), ceilings)


def ceiling(device: torch.device, precision: str, side: int) -> float:
    """TFLOP/s of a square product of this side; TF32 off, as when features are encoded."""
    torch.set_float32_matmul_precision("highest")
    a, b = (torch.randn(side, side, device=device).to(DTYPES[precision]) for _ in range(2))  # type: ignore[index]
    return 2 * side**3 / seconds(device, lambda: a @ b) / 1e12


def encoding(device: torch.device, clip: Clip, name: str, precision: str, most: float) -> Rate:
    """Images per second through the image tower, as workers encode: preprocessed pixels in, features out on the CPU."""
    count = 8 if name == "tiny" else 512
    size = int(clip.checkpoint.preprocess["size"])
    pixels = torch.randn(count, 3, size, size)
    _forget(device)
    per_s = count / seconds(device, lambda: clip.encode_images(pixels))
    share = per_s * GIGAFLOPS[name] / 1000 / most if name in GIGAFLOPS else None
    return Rate(what=name, precision=precision, figure=per_s, unit="images/s", share=share, megabytes=_memory(device))


def training(device: torch.device, clients: int) -> Rate:
    """Clients per second whose gates are trained together on a device, one epoch of 32 images each."""
    texts = torch.nn.functional.normalize(torch.randn(CLASSES, DIM, generator=generator(0)), dim=1)
    gate = AttentionGate(texts, 100.0, generator(0)).to(device)
    x, y = torch.randn(IMAGES_OF_A_CLIENT, DIM), torch.arange(IMAGES_OF_A_CLIENT) % CLASSES
    _forget(device)

    parts, draw = [Examples(x, y)] * clients, [generator(i) for i in range(clients)]
    per_s = clients / seconds(device, lambda: fit_many(gate, parts, Recipe(batch=8), draw))
    what = f"{clients} clients together, {device.type}"
    return Rate(what=what, precision="fp32", figure=per_s, unit="clients/s", megabytes=_memory(device))


def alone(device: torch.device, adapter: str, dim: int) -> Rate:
    """Milliseconds that one client trains an adapter on features, one epoch in batches of 32."""
    x = torch.randn(IMAGES_ALONE, dim, generator=generator(0))
    took = seconds(device, _training_of(_setting(dim).to(device), adapter, x))
    return Rate(what=_alone(adapter, dim, device.type), precision="fp32", figure=1000 * took, unit="ms")


def inside_tower(clip: Clip, adapter: str, precision: str) -> Rate:
    """Images per second that one client trains with in the image tower, with their pixels already on the device."""
    size, device = int(clip.checkpoint.preprocess["size"]), clip.device
    pixels = torch.randn(IMAGES_INSIDE, 3, size, size, generator=generator(0))
    of = replace(_setting(clip.dim), vision=clip).to(device)
    _forget(device)
    took = seconds(device, _training_of(of, {"name": adapter, "params": {"precision": precision}}, pixels))
    return Rate(
        what=_inside(adapter), precision=precision, figure=IMAGES_INSIDE / took, unit="images/s",
        megabytes=_memory(device),
    )  # fmt: skip


def _training_of(of: Setting, adapter: object, x: torch.Tensor) -> Callable[[], Update]:
    """A client's training with `fedavg`, on the device of the setting. Its steps are plain ones."""
    params = {"adapter": adapter, "auto_steps": False}
    method: Method = load("quorate.learning.methods", Choice(name="fedavg", params=params))
    device, nobody = of.texts.device, Examples(x[:0], torch.zeros(0, dtype=torch.int64))
    incoming = on_device(method.init(of).tensors[ALL], device)
    train = Examples(x, torch.arange(len(x)) % CLASSES).to(device)
    client = Client(name="client", base=0, setting=of, incoming=incoming, train=train, val=nobody)
    return lambda: method.train(client)


def _setting(dim: int) -> Setting:
    texts = torch.nn.functional.normalize(torch.randn(CLASSES, dim, generator=generator(0)), dim=1)
    asked = Experiment.model_validate({"name": "gpu", "data": {"name": "shapes"}, "method": {"name": "fedavg"}})
    return Setting(asked, tuple(f"class-{i}" for i in range(CLASSES)), texts, 100.0, dim, "0" * 64)


def _alone(adapter: str, dim: int, device: str) -> str:
    return f"one client, {adapter} of {dim}, {device}"


def _inside(adapter: str) -> str:
    return f"training ViT-B-32 with {adapter}"


def seconds(device: torch.device, work: Callable[[], object]) -> float:
    """Median of a few, after one that warms up."""
    found = []
    for _ in range(REPETITIONS + 1):
        began = time.perf_counter()
        work()
        if device.type == "cuda":
            torch.cuda.synchronize(device)
        found.append(time.perf_counter() - began)
    return median(found[1:])


def _encodings(folder: Path, ceilings: dict[str, float]) -> Iterator[Rate]:
    for name in GIGAFLOPS:
        for precision, most in ceilings.items():
            yield encoding(devices.best(), _clip(name, precision, folder), name, precision, most)


def _from_files(folder: Path, ceilings: dict[str, float]) -> Iterator[Rate]:
    """Measure the whole path: reading, decoding, encoding, caching."""
    paths = photos(folder / "files", FILES, SIDE)
    for precision in ceilings:
        found = encode.measured(here(), _clip("ViT-B-32", precision, folder), paths, folder / f"features-{precision}")
        per_s, busy = found.images / found.seconds, found.busy_s / found.seconds
        yield Rate(what=f"JPEG of {SIDE} pixels to feature", precision=precision, figure=per_s, unit="images/s")
        yield Rate(what="of it the backbone at work", precision=precision, figure=100 * busy, unit="% of the time")


def _against_both_towers(folder: Path, ceilings: dict[str, float]) -> Iterator[Rate]:
    paths = photos(folder / "photos", epoch.IMAGES, epoch.SIDE)
    for precision in ceilings:
        clip = _clip("ViT-B-32", precision, folder)
        found = epoch.measured(here(), clip, paths, folder / f"kept-{precision}", steps=STEPS)
        step, mine = median(t.other for t in found.turns), median(t.epoch for t in found.turns)
        (theirs, ours), steps = found.totals(), epoch.IMAGES / epoch.BATCH
        yield Rate(what="a step with both towers", precision=precision, figure=1000 * step, unit="ms")
        yield Rate(what="a step on features, cpu", precision=precision, figure=1000 * mine / steps, unit="ms")
        yield Rate(what="an epoch", precision=precision, figure=found.faster, unit="times faster")
        yield Rate(what="200 rounds of PACS", precision=precision, figure=theirs / ours, unit="times faster")


def named(device: torch.device) -> str:
    """The name of the GPU."""
    return torch.cuda.get_device_name(device) if device.type == "cuda" else device.type


def line(rate: Rate) -> str:
    """A figure as a line of text."""
    what, precision, figure, unit, share, memory = _row(rate)
    return (
        f"{what:<32} {precision:<5} {figure:>12} {unit:<14} {share and share + ' of the ceiling':<23} {memory}".rstrip()
    )


def section(found: Card) -> str:
    """Its part of the full report."""
    heads = ["what", "precision", "figure", "unit", "of the ceiling", "most on the card"]
    return f"""## On a GPU

One {found.device}; random weights and pixels, TF32 off.

- *matrix product* is the ceiling for the card in that precision.
- *ViT*: from pixels to features, both in the main memory.
- *JPEG to feature*: {FILES:,} files, decoded by the machine's {found.where.cores} cores.
- *a step*: 32 images of FedCLIP's training. One side runs both towers on the card, with the pixels already there; the
  other trains on cached features, on one thread of the CPU. *an epoch* divides the time of an epoch with both towers
  by that of one on features, which includes reading them. *200 rounds* is computed from these costs for PACS, and
  includes encoding each image once. Neither includes decoding.
- *clients together*: gates, {IMAGES_OF_A_CLIENT} images each, one epoch in batches of 8.
- *one client*: it trains alone, one epoch of {IMAGES_ALONE} images in batches of 32. The number is the length of a
  feature.
- *training ViT-B-32*: one client trains inside the tower, with the pixels on the card.

{_age(found)}

{table(heads, [_row(rate) for rate in found.rates] + [[what, "", NOT_MEASURED, "", "", ""] for what in missing(found)])}
Processes decode the files, because threads kept the card busy only a fifth of the time. Workers encode 64 images per
pass on CUDA, because two passes of ViT-L/14 at 336 pixels must fit into 8 GB. The rule of `device: auto` comes from
these figures (docs/reference/settings.md).

`python -m scripts.bench_gpu` measures this again and writes docs/benchmarks.md, in at most ten minutes.

{place(found.where)}
"""


def missing(found: Card) -> list[str]:
    """Names of figures that earlier versions did not measure, as far as this measurement lacks them."""
    wanted = ["2 clients together, cuda", *(_alone(*which, device) for which in ALONE for device in ("cuda", "cpu"))]
    wanted += dict.fromkeys(_inside(adapter) for adapter, _ in INSIDE)
    measured = {rate.what for rate in found.rates}
    return [what for what in wanted if what not in measured]


def _age(found: Card) -> str:
    if found.version == __version__:
        return f"Measured on Quorate {__version__}."
    return f"These are figures of Quorate {found.version}. They were not measured on this version, {__version__}."


def _row(rate: Rate) -> list[str]:
    share = "" if rate.share is None else f"{100 * rate.share:.1f} %"
    memory = "" if rate.megabytes is None else f"{rate.megabytes:,.0f} MB"
    return [rate.what, rate.precision, f"{rate.figure:,.1f}", rate.unit, share, memory]


def _clip(name: str, precision: str, folder: Path) -> Clip:
    weights = folder / name
    if not weights.exists():
        random_weights(weights, name)
    made: Clip = load(
        "quorate.models", Choice(name="open_clip", params={"weights": str(weights), "precision": precision})
    )
    return made


def _forget(device: torch.device) -> None:
    if device.type == "cuda":
        torch.cuda.empty_cache()
        torch.cuda.reset_peak_memory_stats(device)


def _memory(device: torch.device) -> float | None:
    return torch.cuda.max_memory_allocated(device) / 1e6 if device.type == "cuda" else None
