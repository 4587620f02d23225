"""Estimates the memory, the disk space and the traffic of a run from the shapes of its tensors. All sizes are bytes.

It encodes nothing, and loads weights only for the method `lora`. docs/operations.md explains how to read the estimate.
"""

import copy
from collections.abc import Sequence
from dataclasses import astuple, dataclass, replace
from typing import Self

import torch

from quorate.compute.lasting_threads import threads_for
from quorate.compute.tensors import generator, size
from quorate.data.encoding.tensor_cache import MAX_BYTES
from quorate.learning.footprint import (
    CACHE_OVERHEAD,
    PROGRAM,
    WEIGHT_COPIES,
    activation_bytes,
    copied_bytes,
    feature_bytes,
    held_bytes,
    rounded,
    weights_bytes,
)
from quorate.learning.inference._familiar import BLANK, MOST_DIRECTIONS
from quorate.learning.linear.admm import PRODUCTS
from quorate.learning.linear.model_tensors import ModelTensors
from quorate.learning.method import ONCE, Method, State
from quorate.learning.setting import Setting
from quorate.models._clip import Clip
from quorate.models._inner_blocks import inner_blocks
from quorate.orchestrator.experiment.plan import Plan
from quorate.orchestrator.storage.commits import KEEP_EVERY
from quorate.schemas.messages import Split
from quorate.workers.execution.private_state import KEPT_VERSIONS

PER_THREAD = 100e6
"""What a further thread takes besides its working copies of features."""
STEP_COPIES = 2
"""The memory for a step of LoRA, as a multiple of the activations of the plain tower."""
TARGET_COPIES = 3
"""How often an owner's targets are in memory during its step."""
OWNER_COPIES, SERVER_COPIES = 8, 20
"""Memory for making an update and for merging a round, as multiples of the first update in float32."""
KEPT_UPDATES = 512 * 2**20
"""The most bytes of updates that the loop keeps until it merges them."""
OUTLINE_ROWS = 1 + MOST_DIRECTIONS + len(BLANK)
"""Features in a model's outline of its training images, which only a worker with the backbone can make."""
TYPICAL_ROUNDS = 6
"""`logistic` with `rounds.tolerance` usually converges after 4 to 6 on photographs."""
AVERAGING_ROUNDS = 10
"""The same for FedCLIP."""


@dataclass(frozen=True)
class Tower:
    """A backbone. dim, statistics: the lengths of the parts of a feature. weights: the size of their file.

    For the method `lora`: clip is the backbone itself, and activations are as in `activation_bytes`.
    """

    dim: int
    statistics: tuple[int, ...] = ()
    weights: int = 0
    activations: int = 0
    clip: Clip | None = None

    @classmethod
    def of(cls, plan: Plan) -> Self:
        """That of a plan, whose weights are on this machine. Raises ConfigError."""
        backbone = plan.backbone
        weights = weights_bytes(backbone)
        statistics = inner_blocks(backbone).statistics if plan.experiment.model.inner_blocks else ()
        if not (plan.method.traits.probes and isinstance(backbone, Clip)):
            return cls(backbone.dim, statistics, weights)
        clip = copy.copy(backbone)  # so that the plan does not keep the weights
        clip.stay_on_cpu()
        return cls(backbone.dim, statistics, weights, activation_bytes(clip), clip)

    @property
    def width(self) -> int:
        """The length of a whole feature."""
        return self.dim + sum(self.statistics)

    def used_by(self, plan: Plan) -> Self:
        """Without the statistics, unless the run encodes them."""
        return self if plan.experiment.model.inner_blocks else replace(self, statistics=())


SIGLIP_TOWER = Tower(768, (768,) * 6, 813_000_000, 73_000_000)
"""The recommended backbone. It stands in for one that only the sites have."""


@dataclass(frozen=True)
class Shapes:
    """The sizes in float32 of a model, of an owner's first and later updates, and of its targets for one image.

    once: of the moments in the first update and in version 0, which `model` leaves out.
    """

    model: int
    first: int
    later: int
    targets: int
    once: int = 0

    @classmethod
    def of(cls, method: Method, state: State) -> Self:
        """Those of a version. Of several variants, the largest counts."""
        model = max(state.tensors.values(), key=size)
        form = method.form(model) if model else model
        later = {name: t for name, t in form.items() if name not in method.traits.once}
        targets = sum(4 * t.shape[:-1].numel() for name, t in form.items() if name.endswith(PRODUCTS))
        once = size({name: t for name, t in form.items() if name.startswith(ONCE)})
        return cls(size(model) - once, size(form), size(later) - once, targets, once)

    def first_bits(self, plan: Plan) -> int:
        """The width of the integers in the first update, if that is masked."""
        return 64 if self.once or plan.method.traits.incremental else 32

    def first_sent(self, plan: Plan) -> int:
        """The size of the first update as it travels."""
        return self._sent(plan, self.first, self.once)

    def later_sent(self, plan: Plan) -> int:
        """The size of a later update as it travels."""
        return self._sent(plan, self.later, 0)

    def _sent(self, plan: Plan, raw: int, once: int) -> int:
        wide = raw if plan.method.traits.incremental else once
        sent = plan.protection.sent_bytes(raw, is_wide=bool(wide))
        return _encoded_bytes(plan, raw) if sent is None else sent

    @classmethod
    def for_classes(cls, plan: Plan, classes: int, tower: Tower) -> Self:
        """Those of version 0. They grow linearly with the classes, so two small models tell those of a huge one."""
        two, three = (astuple(cls.of(plan.method, plan.method.init(_blank(plan, n, tower)))) for n in (2, 3))
        model, *others = (a + (classes - 2) * (b - a) for a, b in zip(two, three, strict=True))
        outline = 4 * OUTLINE_ROWS * tower.used_by(plan).width if plan.has_outline else 0
        return cls(model + outline, *others)


@dataclass(frozen=True)
class Estimate:
    """What a run needs at its peak. With sites, `memory`, `cache` and `private` are those of the largest one.

    backbone: the part of the memory that a run on cached features does not need. private: private state, which a
    simulation keeps in the store. up, down: of all owners in the whole run. key_holder: what it sends in the run.
    per_round: all three, in a round after the first. rounds: how many are expected.
    """

    memory: float
    backbone: float
    cache: float
    private: float
    store: float
    up: float
    down: float
    per_round: float
    rounds: int
    key_holder: float = 0

    def line(self, plan: Plan) -> str:
        """All of it in one sentence."""
        memory, store = f"about {rounded(self.memory)} of memory", rounded(self.store)
        if plan.experiment.sites:
            disk = rounded(self.cache + self.private)
            needs = f"the largest site needs {memory} and {disk} of disk, and the store {store}"
        else:
            needs = f"needs {memory} and {rounded(self.cache + self.private + self.store)} of disk"
        typical = "a typical run of " if self.rounds < plan.versions else ""
        masks = f", {rounded(self.key_holder)} from the key holder" if self.key_holder else ""
        total = f"{rounded(self.up)} up{masks} and {rounded(self.down)} down in {typical}{self.rounds} rounds"
        if self.rounds > 1:
            return f"{needs}; traffic is {rounded(self.per_round)} per round, and {total}"
        return f"{needs}; traffic is {total.removesuffix('s')}" if self.rounds else needs


def tower_at_sites(plan: Plan, state: State) -> Tower:
    """The backbone of a run with sites, as far as version 0 shows it."""
    tower = SIGLIP_TOWER if plan.backbone.is_slow else Tower(SIGLIP_TOWER.dim)
    if not plan.experiment.method_profile.is_solver:
        return tower
    dim, *statistics = ModelTensors(max(state.tensors.values(), key=size)).widths
    return replace(tower, dim=dim, statistics=tuple(statistics))


def estimate(plan: Plan, shapes: Shapes, tower: Tower, machines: Sequence[Sequence[Split]]) -> Estimate:
    """What a run needs. machines: the owners of each site, or a list of all simulated owners."""
    experiment, width = plan.experiment, tower.used_by(plan).width
    owners = sum(split.train > 0 for machine in machines for split in machine)
    asked = min(owners, experiment.rounds.in_flight) if plan.versions else 0
    each_round = min(asked, experiment.rounds.quorum) if experiment.rounds.refill == "at_arrival" else asked
    rounds, first = _rounds(plan), shapes.first_sent(plan)
    later = shapes.later_sent(plan)
    updates = max(asked, each_round * rounds)
    here = max(machines, key=lambda machine: sum(split.images for split in machine))
    images, backbone = sum(split.images for split in here), WEIGHT_COPIES * tower.weights
    merging = 0 if experiment.sites else SERVER_COPIES * shapes.first + min(KEPT_UPDATES, asked * shapes.first)
    versions = min(KEPT_VERSIONS if experiment.sites else 2, rounds)
    models = 3 + rounds // KEEP_EVERY + min(rounds, experiment.rounds.max_staleness, 2)
    sums = 2 * 2 * shapes.first if plan.method.traits.incremental else 0  # of two versions, in float64
    tuning, decoded = _inside_tower(plan, tower, here)
    fetched = plan.protection.fetched_bytes
    return Estimate(
        memory=PROGRAM + backbone + held_bytes(images, width) + _step(plan, shapes, width, here) + merging + tuning,
        backbone=backbone,
        cache=CACHE_OVERHEAD * feature_bytes(images, width) + decoded,
        private=versions * shapes.targets * sum(split.train for split in here),
        store=models * shapes.model + sums + asked * first,
        up=updates * later + min(owners, updates) * (first - later),
        down=updates * shapes.model + asked * shapes.once,
        per_round=each_round * (later + shapes.model) + (fetched(later) if asked else 0),
        rounds=rounds,
        key_holder=fetched(first) + (rounds - 1) * fetched(later) if asked else 0,
    )


def _encoded_bytes(plan: Plan, raw: int) -> int:
    """The size of an update after its codec. raw: that in float32."""
    if plan.codec.lossless:
        return raw
    sample = {"weight": torch.randn(128, 128, generator=generator(0, "estimate"))}
    return raw * size(plan.codec.encode(sample, generator(0, "estimate"))) // size(sample)


def _rounds(plan: Plan) -> int:
    typical = AVERAGING_ROUNDS if plan.method.averages_models else TYPICAL_ROUNDS
    if plan.experiment.method_profile.sums_validation_images:
        typical = 2  # the sums, and the scores
    return min(plan.versions, typical) if plan.experiment.rounds.tolerance and plan.method.settles else plan.versions


def _step(plan: Plan, shapes: Shapes, width: int, owners: Sequence[Split]) -> float:
    """The memory for the work of the largest owner, and for fitting several own models at a time."""
    train = [split.train for split in owners]
    largest = sum(train) if plan.method.traits.pools else max(train, default=0)
    features = copied_bytes(largest, width, in_chunks=bool(shapes.targets))
    threads = threads_for(max((split.images for split in owners), default=0), torch.get_num_threads())
    more = min(threads, len(owners)) - 1 if plan.experiment.evaluate.alone and owners else 0
    own_models = more * (features + PER_THREAD)
    return features + own_models + TARGET_COPIES * shapes.targets * largest + OWNER_COPIES * shapes.first


def _inside_tower(plan: Plan, tower: Tower, owners: Sequence[Split]) -> tuple[float, float]:
    """With the method `lora`, the memory for a step, and the disk space for decoded images."""
    if not (plan.method.traits.probes and hasattr(plan.method, "recipe_of")):
        return 0, 0
    batch = plan.method.recipe_of(max((split.train for split in owners), default=0)).batch
    side = tower.clip.transform.size if tower.clip and tower.clip.transform else 224
    return STEP_COPIES * batch * tower.activations, min(MAX_BYTES, 3 * side**2 * sum(split.images for split in owners))


def _blank(plan: Plan, classes: int, tower: Tower) -> Setting:
    """A setting with the shapes of a real one."""
    rows = {"multi_label": classes + 1, "captions": tower.dim}.get(plan.experiment.objective, classes)
    statistics = tower.used_by(plan).statistics if plan.method.traits.inner_blocks else ()
    return Setting(
        experiment=plan.experiment, classes=tuple(map(str, range(rows))), texts=torch.eye(rows, tower.dim), scale=1.0,
        dim=tower.dim, fingerprint="", statistics=statistics, vision=tower.clip,
    )  # fmt: skip
