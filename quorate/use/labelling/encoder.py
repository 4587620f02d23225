"""Encodes an archive in the background, through the feature cache and with the settings of the later run."""

import contextvars
import threading
from collections.abc import Sequence
from contextlib import closing
from pathlib import Path

import numpy as np
import torch

from quorate.compute.lasting_threads import use_torch_threads
from quorate.data.encoding._statistics import image_features
from quorate.data.encoding.encoding_progress import Step, reporting_to
from quorate.data.encoding.features import Features
from quorate.data.encoding.half_features import HalfFeatures
from quorate.data.images import NO_DOMAIN, Images, Indices
from quorate.data.path_list import PathList
from quorate.data.splitting.owners import Owner, Owners
from quorate.data.train_test_split import all_for_testing
from quorate.discovery.check.image_shapes import choose_fit
from quorate.discovery.show.new_experiment import Training, _choice
from quorate.infra.plugins import load
from quorate.models._inner_blocks import inner_blocks
from quorate.orchestrator.experiment.best_settings import Setup, Size, best_settings
from quorate.orchestrator.experiment.fitting_backbone import fitting_backbone
from quorate.schemas.base import Choice
from quorate.schemas.errors import DataError
from quorate.schemas.experiment import Model
from quorate.schemas.objective import DEFAULT_METHODS
from quorate.use.labelling.batches import ACTIVE, EARLIER, ONE_IN, OPEN, RANDOM, TEST, Mask, RandomOrder, Statuses

MOST_OPEN = 200_000
"""So many images without a label are encoded. With SigLIP, their features take 2 GB of memory."""

_PARAMS = "model.backbone.params."


def features_for(paths: PathList, classes: Sequence[str], name: str | None, cache: Path) -> tuple[Features, Features]:
    """Return the backbone that `init` chooses for these images, and what the default method encodes them with.

    name: another backbone, as `init` takes it. Raises ConfigError.
    """
    images = Images(paths, np.zeros(len(paths), np.int64), (NO_DOMAIN,) * len(paths), tuple(classes))
    everybody = Owner("all", images, all_for_testing(len(paths)))
    backbone = _choice(
        Training(backbone=name).backbone or fitting_backbone(Owners({"all": everybody}, {}, images.classes))[0]
    )
    method = Choice(name=DEFAULT_METHODS["single_label"])
    best = best_settings(Setup(method, False, backbone, "single_label", Size()))
    params = {key.removeprefix(_PARAMS): value for key, value in best.items() if key.startswith(_PARAMS)}
    backbone = Choice(name=backbone.name, params={**backbone.params, **params})
    model = Model(fit=choose_fit(paths, backbone)[0], backbone=backbone)
    plain = Features(load("quorate.models", model.backbone), cache)
    return plain, image_features(plain, with_statistics=bool(best.get("model.inner_blocks")))


def encoding_order(order: RandomOrder, other: RandomOrder, status: Statuses) -> Indices:
    """Return the images to encode, so that each beginning is a fair sample of the patients.

    Images with an answer come first, because the cache has most of them. Earlier labels alternate with open images.
    Every fifth of those is the next of the random order, which is thus encoded before its turn. The rest follow the
    other order, so that the model does not choose among the very images that will test.
    """
    ranks = np.full(len(status), np.inf)
    is_answered = np.isin(status, (ACTIVE, RANDOM, TEST))
    never_answered = np.where(is_answered, OPEN, status).astype(np.int8)
    earlier = np.where(status == EARLIER, OPEN, EARLIER).astype(np.int8)
    for own, among, step in ((other, never_answered, 1), (order, never_answered, ONE_IN), (other, earlier, 1)):
        images = own.upcoming(among)
        ranks[images] = np.minimum(ranks[images], step * np.arange(len(images)))
    ranks[is_answered] = -1
    images = np.argsort(ranks, kind="stable")[: np.isfinite(ranks).sum()]
    is_open: Mask = status[images] == OPEN
    return images[~is_open | (np.cumsum(is_open) <= MOST_OPEN)]


class Encoder:
    """Fills in the features of some images, in their order. plain: the backbone without statistics of inner blocks.

    done: images that were tried. fresh: those that the cache did not have. unreadable: why images have no features.
    zero_shot: the weight of the zero-shot head, or zeros without a text tower; it is there before the first feature.
    """

    def __init__(
        self, plain: Features, features: Features, classes: Sequence[str], paths: PathList, images: Indices
    ) -> None:
        self.plain = plain
        self.features = features
        self.total = len(images)
        self.done = 0
        self.fresh = 0
        self.unreadable: dict[int, str] = {}
        self.zero_shot = torch.zeros(len(classes), plain.backbone.dim)
        self._classes = classes
        self._paths = paths
        self._wanted = images
        self._stored = torch.empty(len(images), self.features.backbone.dim, dtype=torch.float16)
        self._images = np.zeros(len(images), np.int64)
        self._count = 0
        self._error: BaseException | None = None
        self._stop = threading.Event()
        self._ended = threading.Event()
        self._thread = threading.Thread(
            target=contextvars.copy_context().run, args=(self._run, torch.get_num_threads()), daemon=True
        )

    def start(self) -> None:
        """Begin, unless that was done."""
        if self._thread.ident is None:
            self._thread.start()

    def stop(self) -> None:
        """End after the chunk that is under way."""
        self._stop.set()
        if self._thread.ident is not None:
            self._thread.join()

    def has_ended(self, timeout_s: float = 0) -> bool:
        """Return whether no more images will come. Raises the error that has ended the work."""
        has_ended = self._ended.wait(timeout_s)
        if self._error:
            raise self._error
        return has_ended

    @property
    def is_running(self) -> bool:
        """Whether more images may come."""
        return not self._ended.is_set()

    def images(self) -> Indices:
        """Return the images that have features so far."""
        return self._images[: self._count]

    def rows(self, count: int) -> HalfFeatures:
        """Return the features of the first so many of these, as methods get them."""
        statistics = () if self.features is self.plain else inner_blocks(self.plain.backbone).statistics
        return HalfFeatures(self._stored, torch.arange(count), (self.plain.backbone.dim, *statistics))

    def _run(self, threads: int) -> None:
        try:
            use_torch_threads(threads)
            if self.plain.backbone.has_text:
                self.zero_shot = self.plain.scale() * self.plain.texts(self._classes, Model().prompts)
            with reporting_to(self._count_fresh):
                self._encode()
        except BaseException as e:  # the thread that waits for features raises it
            self._error = e
        finally:
            self._ended.set()

    def _encode(self) -> None:
        images = self._wanted.tolist()
        with closing(self.features.stream(PathList([self._paths.strings[image] for image in images]))) as rows:
            for image, row in zip(images, rows, strict=True):
                if self._stop.is_set():
                    return
                if isinstance(row, DataError):
                    self.unreadable[image] = row.message
                else:
                    self._stored[self._count] = row
                    self._images[self._count] = image
                    self._count += 1
                self.done += 1

    def _count_fresh(self, step: Step) -> None:
        self.fresh += step.encoded
