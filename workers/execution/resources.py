"""What one worker process keeps between tasks: the backbone, the owners here, the features of their images.

CLIP is loaded once per process and each image is encoded once. The list of images is read when a run begins. At a site
the data are the site's own, whatever an experiment names.
"""

from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import cast
from weakref import WeakKeyDictionary

import numpy as np
import structlog
import torch
from pydantic import ValidationError

from quorate.compute.tensors import Tensors, unpack
from quorate.data.encoding import lazy_images
from quorate.data.encoding._statistics import image_features
from quorate.data.encoding.features import Encoded, Features
from quorate.data.encoding.half_features import CHUNK, HalfFeatures, dense
from quorate.data.encoding.tensor_cache import cache_of
from quorate.data.image_contents import ImageTracker
from quorate.data.image_list_cache import FileId
from quorate.data.images import Images, Indices
from quorate.data.path_list import PathList
from quorate.data.public_images import read_public, require_enough
from quorate.data.splitting.owners import Owner, Owners
from quorate.data.train_test_split import all_for_testing
from quorate.infra.disk.file_status import exists
from quorate.infra.plugins import load
from quorate.learning.captions import Captions
from quorate.learning.method import Examples
from quorate.learning.opening import load_method
from quorate.learning.setting import Setting, agree
from quorate.learning.training import one_thread
from quorate.schemas.base import Choice, canonical
from quorate.schemas.errors import ConfigError, DataError
from quorate.schemas.experiment import Experiment
from quorate.schemas.experiment import Setting as SentSetting
from quorate.schemas.messages import BlobRef, Ref, Task
from quorate.schemas.names import reading
from quorate.schemas.splits import SplitChanges, SplitRecord
from quorate.schemas.validation_errors import error_text
from quorate.workers.execution.blob_client import BlobClient
from quorate.workers.execution.run_data import RunData
from quorate.workers.execution.site import Site
from quorate.workers.execution.targets import encode_captions, mean_rows, targets
from quorate.workers.governance import refusals
from quorate.workers.privacy.weak_units import Promise, WeakUnits

MAX_LOGGED = 100
"""File names in one line of the log, at most."""

Labels = tuple[torch.Tensor, Captions | None]

MAX_CACHED = 4
"""Entries that each cache of settings, owners or backbones holds: one per run."""

ModifiedTimes = tuple[int, ...] | None
"""When each folder of an owner was last modified, in nanoseconds."""

log = structlog.get_logger()

MAX_BYTES = 128 * 1024 * 1024
"""The size of an `ExampleCache`."""


@dataclass
class ExampleCache:
    """The training and validation examples of the owners that come first, until it is full.

    It keeps those of small simulated owners between rounds, because selecting them again takes longer than training.
    setting: the hash of the setting that they belong to. An owner whose files have changed is a new key.
    """

    setting: str = ""
    used: int = 0
    examples: WeakKeyDictionary[Owner, tuple[Examples, Examples]] = field(default_factory=WeakKeyDictionary)

    def keep(self, owner: Owner, train: Examples, val: Examples) -> None:
        """Keep an owner's examples, if there is room for them."""
        size = sum(part.x.nbytes + part.y.nbytes for part in (train, val))
        if self.used + size <= MAX_BYTES:
            self.examples[owner] = (train, val)
            self.used += size


class Resources:
    """The resources of a worker of the pool, or of a site. cache: the folder of features and drawn data sets."""

    def __init__(self, cache: Path, site: Site | None = None, blobs: BlobClient | None = None) -> None:
        self.cache, self.site, self.blobs = cache, site, blobs or BlobClient()
        endpoints = site.data.endpoints if site and not self.adds_noise else ()  # they would get the images
        self.allowed = (*site.data.plugins, *endpoints) if site else None
        self._features: dict[bytes, Features] = {}
        self._owners: dict[str, tuple[FileId, SplitRecord | None, Owners]] = {}
        self._latest: Owners | None = None
        self._trackers: WeakKeyDictionary[Owner, ImageTracker] = WeakKeyDictionary()
        self._sent: dict[str, SentSetting] = {}
        self._available: WeakKeyDictionary[Owner, tuple[ModifiedTimes, Owner | None]] = WeakKeyDictionary()
        self._settings: dict[str, Setting] = {}
        self._public: dict[bytes, Owner] = {}
        self._model: tuple[BlobRef | None, Tensors] = (None, {})
        self._encoded: WeakKeyDictionary[Owner, dict[str, torch.Tensor]] = WeakKeyDictionary()
        self._labels: WeakKeyDictionary[Owner, tuple[tuple[str, ...], Labels]] = WeakKeyDictionary()
        self._examples = ExampleCache()

    @property
    def adds_noise(self) -> bool:
        """Whether this is a site at the level `noise`, where only the noisy numbers may depend on the images."""
        return bool(self.site and self.site.data.policy.level == "noise")

    def trains(self, owner: Owner) -> bool:
        """Whether an owner sends updates. Without images it may still send noise, or its silence would tell."""
        return self.adds_noise or len(owner.parts.train) > 0

    def read_setting(self, ref: Ref) -> SentSetting:
        """A task's setting as it was sent, perhaps before the run has agreed on it. Raises BlobError, ConfigError."""
        try:
            return _cached(self._sent, ref.blob.sha256, lambda: SentSetting.model_validate_json(self.blobs.get(ref)))
        except ValidationError as e:
            raise ConfigError(f"the setting is not understood: {error_text(e, SentSetting)}") from None

    def setting(self, ref: Ref) -> Setting:
        """A task's agreed setting, with this worker's backbone. Raises BlobError, ConfigError, PluginError."""

        def read() -> Setting:
            agreed = self.read_setting(ref)
            found = agree(agreed, self.features(agreed.experiment.model.backbone), self.features)
            if not found.statistics:
                return found
            method = load_method(agreed.experiment, self.allowed)
            return found if method.traits.inner_blocks else replace(found, statistics=())

        return _cached(self._settings, ref.blob.sha256, read)

    @one_thread()
    def model(self, ref: Ref) -> Tensors:
        """A copy of a model's tensors. The last model is cached, because many clients start from the same version.

        Raises BlobError, CodecError.
        """
        if self._model[0] != ref.blob:
            self._model = (None, {})  # frees hundreds of MB before the next model is read
            self._model = (ref.blob, unpack(self.blobs.get(ref)))
        return {name: t.clone() for name, t in self._model[1].items()}

    def features(self, backbone: Choice) -> Features:
        """The features of a backbone, which is loaded once. Raises PluginError, ConfigError (Refused)."""
        if self.site:
            refusals.raise_first(refusals.of_backbone(self.site.data.policy, backbone))
        return _cached(
            self._features,
            canonical(backbone),
            lambda: Features(load("quorate.models", backbone, allowed=self.allowed), self.cache),
        )

    def unload_backbones(self) -> None:
        """Drop the backbones, which are loaded again when needed. The owners' features stay."""
        self._features.clear()
        self._settings.clear()

    def begin(self, setting: SentSetting, run: str) -> tuple[Owners, SplitRecord | None, SplitChanges | None]:
        """Read and split the data for a run that begins: its owners, and what `RunData.begin` returns.

        Raises DataError, PluginError, ConfigError.
        """
        data = RunData(setting, run, self.cache, self.site)
        record, changes = data.begin()
        self._owners.pop(data.owners_key, None)
        return self._owners_of(setting.model_copy(update={"split": record}), run), record, changes

    def owners_in(self, task: Task) -> Owners:
        """The owners here, as they were when the task's run began. Raises DataError, PluginError, ConfigError."""
        return self._owners_of(self.read_setting(task.setting), task.run)

    def data_warnings(self, task: Task) -> list[str]:
        """Return the warnings on the pool's data, for the orchestrator. A site only logs its own."""
        if self.site is None:
            with suppress(ConfigError, DataError):  # a task that needs the images reports it
                owners, promise = self.owners_in(task), Promise.of(self.read_setting(task.setting).experiment)
                weak = WeakUnits(owners, promise, self.cache).warnings() if promise else ()
                return [text.encode(errors="backslashreplace").decode() for text in (*weak, *owners.warnings)]
        return []

    def owners(self, experiment: Experiment, run: str = "", *, refresh: bool = False) -> Owners:
        """The owners in a run that starts from no other. refresh: it begins now, so read the data again.

        Raises DataError, PluginError, ConfigError.
        """
        setting = SentSetting(experiment=experiment)
        return self.begin(setting, run)[0] if refresh else self._owners_of(setting, run)

    def _owners_of(self, setting: SentSetting, run: str) -> Owners:
        data = RunData(setting, run, self.cache, self.site)
        list_id, record, known = self._owners.get(data.owners_key, (None, None, None))
        if known and data.list_id() in (list_id, None) and setting.split in (record, None):
            self._latest = known
            return known
        self._forget_older_features()
        owners, tracker = data.owners()
        self._trackers.update(dict.fromkeys((owners.clients | owners.held_out).values(), tracker))
        if skipped := owners.skipped:  # the names stay on this machine; only their number is sent
            log.warning("skipped images", count=len(skipped), files=[str(f) for f in skipped[:MAX_LOGGED]])
        self._owners.pop(data.owners_key, None)
        self._latest = owners
        return _cached(self._owners, data.owners_key, lambda: (data.list_id(), setting.split, owners))[2]

    def _forget_older_features(self) -> None:
        """Before another run adds its features, keep only those of the run that had the last task.

        A worker is not told that a run has ended. One that has not reads its features from the cache again.
        """
        latest = (self._latest.clients | self._latest.held_out).values() if self._latest else ()
        self._encoded = WeakKeyDictionary({own: self._encoded[own] for own in latest if own in self._encoded})
        self._examples = ExampleCache()

    def example_cache(self, task: Task) -> ExampleCache:
        """The cache for the setting of this task. It replaces that of any other setting."""
        if self._examples.setting != task.setting.blob.sha256:
            self._examples = ExampleCache(task.setting.blob.sha256)
        return self._examples

    def available(self, owner: Owner, modified: dict[Path, int] | None = None) -> Owner:
        """The owner with its images where they are now, without those that were deleted since the run began.

        Files are checked one by one only if one of their folders was modified. modified: the times of folders that the
        current task has looked up already, because its clients may share thousands of them.
        """
        modified = {} if modified is None else modified
        before, current = self._available.get(owner, (None, None))
        folders = dict.fromkeys((*owner.folders, *current.folders)) if current else owner.folders
        modified |= {folder: _modified(folder) for folder in folders if folder not in modified}
        now = tuple(modified[folder] for folder in folders)
        if before != now:
            current = self._changed(owner)
            self._available[owner] = (now, current)
        return current or owner

    def with_usable_images[T](self, work: Callable[[], T]) -> T:
        """Do the work of a task. If a file is lost meanwhile, a site at `noise` does it again without that image."""
        while True:
            try:
                return work()
            except DataError:
                if not (self.adds_noise and self._notices_changes()):
                    raise

    def _notices_changes(self) -> bool:
        """Check every file, also in folders that were not modified. Returns whether any image has changed."""
        before = {owner: tuple((known or owner).images.paths) for owner, (_, known) in self._available.items()}
        self._available.clear()
        return any(tuple(self.available(owner).images.paths) != paths for owner, paths in before.items())

    def _changed(self, owner: Owner) -> Owner | None:
        """The owner after files were moved or deleted; None if all are in their places."""
        listed, tracker = owner.images.paths, self._trackers.get(owner)
        paths = tracker.find(listed) if tracker else [path if exists(path) else None for path in listed]
        if tuple(paths) == listed:
            return None
        if None in paths:
            log.warning("images were deleted", who=owner.name, count=paths.count(None))
        self._encoded.pop(owner, None)
        self._examples = ExampleCache()
        return owner.moved_to(paths)

    def encode(self, setting: Setting, owners: Sequence[Owner]) -> int:
        """Encode the images of several owners together, which is much faster than one owner after the other.

        Returns how many were encoded. Leaves everything to `examples` if an image cannot be read.
        """
        kind = _kind(setting)
        missing = [owner for owner in owners if kind not in self._encoded.get(owner, {})]
        if len(missing) < 2:
            return 0
        paths = PathList(*(owner.images.paths for owner in missing))
        try:
            new = self._encode(setting, paths)
        except DataError:
            return 0
        parts = torch.split(new.features, [len(owner.images) for owner in missing])
        for owner, features in zip(missing, parts, strict=True):
            self._encoded.setdefault(owner, {})[kind] = features
        return new.encodes

    def examples(self, setting: Setting, owner: Owner) -> tuple[Examples, int]:
        """All examples of an owner, and how many images had to be encoded for them.

        Raises DataError, StoreError.
        """
        features, encodes = self.features_of(setting, owner)
        return Examples(dense(features), *self._labels_of(setting, owner)), encodes

    def examples_in_chunks(self, setting: Setting, owner: Owner) -> tuple[Examples, int]:
        """As `examples`, but an owner with more than a chunk of images has HalfFeatures in place of a tensor."""
        features, encodes = self.features_of(setting, owner)
        x = cast(torch.Tensor, features) if len(features) > CHUNK else dense(features)
        return Examples(x, *self._labels_of(setting, owner)), encodes

    def image_examples(self, setting: Setting, owner: Owner) -> Examples:
        """All images of an owner as pixels, for a method that is not `cached`. Raises DataError."""
        backbone = self.features(setting.experiment.model.backbone).backbone
        decoded = cache_of(self.cache, setting.experiment.name)
        images = lazy_images.LazyImages(owner.images.paths, backbone, decoded=decoded)
        return Examples(cast(torch.Tensor, images), *self._labels_of(setting, owner))

    def public(self, setting: Setting, run: str = "") -> tuple[tuple[Path, ...], torch.Tensor, int]:
        """The public images, their features, float32 (N, D), and how many had to be encoded. Labels are not read.

        Raises DataError, PluginError, StoreError.
        """
        if setting.experiment.public is None:
            return (), torch.zeros(0, setting.dim), 0
        owner = self.public_owner(setting, run)
        require_enough(len(owner.images), setting.experiment.method.name)
        features, encodes = self.features_of(setting, owner)
        return tuple(owner.images.paths), dense(features), encodes

    def public_owner(self, setting: Setting, run: str) -> Owner:
        """The public images of an experiment that has some. Raises DataError, PluginError."""
        choice = setting.experiment.public
        assert choice is not None, "a plan lacks them only if its method needs none"

        def read() -> Owner:
            paths = read_public(choice, self.cache, self.allowed)
            labels = np.zeros(len(paths), dtype=np.int64)
            return Owner("public", Images(paths, labels, ("",) * len(paths), ("",)), all_for_testing(len(paths)))

        return self.available(_cached(self._public, canonical([run, choice.model_dump(mode="json")]), read))

    def _labels_of(self, setting: Setting, owner: Owner) -> Labels:
        """The `y` and the `captions` of the owner's examples. Raises DataError."""
        key = (setting.fingerprint, *setting.classes, *setting.left_out_labels)
        if owner not in self._labels or self._labels[owner][0] != key:
            self._labels[owner] = (key, _labels(owner, setting, self.features(setting.experiment.model.backbone)))
        return self._labels[owner][1]

    def features_of(self, setting: Setting, owner: Owner) -> tuple[HalfFeatures, int]:
        """The features in the form that the run's method takes, and how many had to be encoded."""
        encoded, encodes = self._encoded.setdefault(owner, {}), 0
        kind = _kind(setting)
        if kind not in encoded:
            new = self._encode(setting, owner.images.paths)
            encoded[kind], encodes = new.features, new.encodes
        stored, unit_parts = encoded[kind], (setting.dim, *setting.statistics) if setting.statistics else ()
        return HalfFeatures(stored, torch.arange(len(stored)), unit_parts), encodes

    def _encode(self, setting: Setting, paths: Sequence[Path]) -> Encoded:
        """Raw features in float16, with the statistics if the run's method takes them. All methods share one cache."""
        model = setting.experiment.model
        features = image_features(self.features(model.backbone), with_statistics=model.inner_blocks)
        new = features.images(paths, half=True)
        return new if setting.statistics else replace(new, features=new.features[:, : setting.dim].contiguous())


def select(examples: Examples, indices: Indices) -> Examples:
    """The examples at these indices."""
    return examples.select(torch.from_numpy(indices))


def concatenate(parts: Sequence[Examples]) -> Examples:
    """The examples of one or more parts, in this order."""
    if len(parts) == 1:
        return parts[0]
    with one_thread():
        captions = parts[0].captions and Captions.concatenate([p.captions for p in parts if p.captions])
        return Examples(lazy_images.concatenate([p.x for p in parts]), torch.cat([p.y for p in parts]), captions)


def _kind(setting: Setting) -> str:
    """The same for all settings whose examples have the same features."""
    backbone = canonical(setting.experiment.model.backbone).decode()  # some parameters are not in the fingerprint
    return f"{setting.fingerprint} {backbone} {bool(setting.statistics)}"


def _modified(folder: Path) -> int:
    """When a file was last added to a folder or deleted from it; 0 if there is no such folder."""
    try:
        return folder.stat().st_mtime_ns
    except OSError:
        return 0


def _labels(owner: Owner, setting: Setting, features: Features) -> Labels:
    images = owner.images
    if images.objective == "captions":
        captions = encode_captions(images.texts, features)
        return mean_rows(images.texts, captions), captions
    return targets(images, setting, features) if images.texts else _class_indices(owner, setting), None


def _class_indices(owner: Owner, setting: Setting) -> torch.Tensor:
    index = {reading(name): i for i, name in enumerate(setting.classes)}
    names = [reading(name) for name in owner.images.classes]
    for label in np.unique(owner.images.labels):
        if names[label] not in index:
            raise DataError(f"the run has no class {owner.images.classes[label]!r}")
    table = np.array([index.get(name, -1) for name in names], dtype=np.int64)
    return torch.from_numpy(table[owner.images.labels])


def _cached[K, V](cache: dict[K, V], key: K, make: Callable[[], V]) -> V:
    if key not in cache:
        value = make()
        while len(cache) >= MAX_CACHED:
            del cache[next(iter(cache))]
        cache[key] = value
    return cache[key]
