"""Searches the owners here for test images with a near copy, once per run, and adds the counts to their results.

It checks the split, which has kept together the near copies that it knew (see `near_copy_sets`).

The test images of each owner are compared with the training images of all owners here, because the joint model learns
from all of them. Only counts leave. The names of the files go into a table on this machine.

The search runs twice. Features find shifted, cropped and slightly turned pictures, and grey thumbnails find
neighbouring slices and mirrored pictures. A worker of a pool reads the features of all owners for it, and encodes those
that its cache lacks. If the counts stay at a site, its log and its own export still warn.
"""

import math
import os
import time
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from itertools import islice
from pathlib import Path
from typing import Self
from weakref import WeakKeyDictionary

import numpy as np
import structlog
import torch

from quorate.data._near_copies import (
    NEIGHBOURS,
    PURITY_OF_PIXELS,
    Labelled,
    evenly,
    feature_points,
    near_copies,
    pixel_points,
)
from quorate.data.encoding.half_features import Rows, embedding
from quorate.data.path_list import PathList
from quorate.data.splitting.owners import Owner
from quorate.data.thumbnails import _OUTLINE_SIDE, BATCH, Thumbnails
from quorate.infra import activity
from quorate.infra.disk.files import write_whole
from quorate.infra.formats.safe_csv import csv_line
from quorate.infra.plugins import load
from quorate.learning.linear.own_model import OutOfTime
from quorate.learning.method import Method
from quorate.learning.setting import Setting
from quorate.schemas.errors import DataError
from quorate.schemas.messages import ClientResult, Task
from quorate.schemas.scores._trust import FOUND, SEARCHED, USUAL_SHARE, CopyCounts, examples_file
from quorate.workers.execution.resources import Resources
from quorate.workers.scoring.owner_scores import Evaluation

MOST_SEARCHED = 1000
"""Of more test images only a sample is searched, so the time is linear in the number of images."""

IMAGES_AT_ONCE = 1024
"""Small owners are encoded together until they have so many images. The time is checked in between."""

Copies = Mapping[str, str | None]
"""For the file of each searched test image, that of a near copy."""

_DONE: WeakKeyDictionary[Owner, dict[tuple[str, str], Copies]] = WeakKeyDictionary()
"""Finished searches, by their first owner, run and backbone. A run that may stop early asks after each version."""

log = structlog.get_logger()


@dataclass
class CopySearch:
    """The search among some owners. due: when the task must end, on the monotonic clock. encodes: not yet reported."""

    run: str
    setting: Setting
    resources: Resources
    owners: Sequence[Owner]
    due: float = math.inf
    encodes: int = 0

    @classmethod
    def of(cls, task: Task, setting: Setting, resources: Resources) -> Self:
        """Among all owners here. If they have different backbones, only among those of the task.

        That takes the method of the run, because a task has only the variant for its backbone.
        """
        here, blobs = resources.owners_in(task), resources.blobs
        owners = here.clients | here.held_out
        method: Method = load("quorate.learning.methods", setting.experiment.method, allowed=resources.allowed)
        names = [slot.client for slot in task.clients if slot.client in owners] if method.traits.mixed else owners
        due = math.inf if blobs.files else blobs.retry_until  # a run in one process has a virtual clock
        return cls(task.run, setting, resources, [owners[name] for name in names], due)

    def add_to(self, results: dict[str, ClientResult], evaluated: Mapping[str, Evaluation]) -> None:
        """Add the counts to the results of these owners."""
        copies = self._copies() if evaluated else {}
        for name, found in evaluated.items():
            metrics = results[name].metrics | _metrics(copies, found.owner)
            encodes, self.encodes = results[name].encodes + self.encodes, 0
            results[name] = results[name].model_copy(update={"metrics": metrics, "encodes": encodes})

    def _copies(self) -> Copies:
        """What the search finds. Empty if there are too few images, or if it takes half of the time that is left."""
        done, key = _DONE.setdefault(self.owners[0], {}), (self.run, self.setting.fingerprint)
        if key not in done:
            try:
                done[key] = self._search(until=(time.monotonic() + self.due) / 2)
            except (OutOfTime, DataError) as e:
                log.warning("near copies were not sought", reason=type(e).__name__)
                return {}
            self._write_examples(done[key])
        return done[key]

    def _search(self, until: float) -> Copies:
        activity.report("searching for copies")
        modified = dict[Path, int]()
        owners = [self.resources.available(owner, modified) for owner in self.owners]
        files = PathList(*(owner.images.paths for owner in owners)).strings
        if len(files) < NEIGHBOURS or not any(len(owner.parts.train) for owner in owners):
            return {}
        turns = list(_labelled(owners))
        found = _nearest(feature_points(*self._embeddings(owners, until)), turns)
        if contents := [content for owner in owners for content in owner.images.contents]:
            with suppress(OutOfTime):  # only a cache without the outlines needs long
                by_pixels = _nearest(self._pixel_points(contents, files, until), turns, PURITY_OF_PIXELS)
                found = torch.where(by_pixels < 0, found, by_pixels)
        pairs = zip(torch.cat([queries for _, queries in turns]).tolist(), found.tolist(), strict=True)
        return {files[query]: None if copy < 0 else files[copy] for query, copy in pairs}

    def _embeddings(self, owners: Sequence[Owner], until: float) -> Iterator[Rows]:
        for batch in _batches(owners):
            _check_time(until)
            self.encodes += self.resources.encode(self.setting, batch)
            for owner in batch:
                features, encodes = self.resources.features_of(self.setting, owner)
                self.encodes += encodes
                yield embedding(features, self.setting.dim)
        _check_time(until)

    def _pixel_points(self, contents: Sequence[str], files: Sequence[str], until: float) -> torch.Tensor:
        thumbnails, listed, parts = Thumbnails(self.resources.cache), zip(contents, files, strict=True), []
        while batch := list(islice(listed, BATCH)):
            _check_time(until)
            outlines = thumbnails.outlines(dict(batch))
            grey = bytearray().join(outlines.get(content, bytes(_OUTLINE_SIDE**2)) for content, _ in batch)
            parts.append(pixel_points(torch.frombuffer(grey, dtype=torch.uint8).view(-1, _OUTLINE_SIDE, _OUTLINE_SIDE)))
        return torch.cat(parts)

    def _write_examples(self, copies: Copies) -> None:
        site, pairs = self.resources.site, [pair for pair in copies.items() if pair[1]]
        file = examples_file(site.data.private if site else self.resources.cache, self.run)
        rows = [[os.path.abspath(str(name)) for name in pair] for pair in pairs]
        text = "".join(map(csv_line, [["test image", "near copy in training"], *rows]))
        with suppress(OSError):  # the counts matter more than the examples
            file.unlink(missing_ok=True)
            if pairs:
                file.parent.mkdir(parents=True, exist_ok=True, mode=0o700)
                write_whole(file, text.encode(errors="surrogateescape"))
        if CopyCounts(searched=len(copies), found=len(pairs)).exceeds(USUAL_SHARE):
            log.warning("test images have near copies in training", found=len(pairs), of=len(copies), table=str(file))


def _batches(owners: Sequence[Owner]) -> Iterator[list[Owner]]:
    batch, images = list[Owner](), 0
    for owner in owners:
        batch.append(owner)
        images += len(owner.images)
        if images >= IMAGES_AT_ONCE:
            yield batch
            batch, images = [], 0
    yield batch


def _metrics(copies: Copies, owner: Owner) -> dict[str, float]:
    """What an owner reports of the search."""
    files = PathList(owner.images.paths).strings
    searched = [copies[files[i]] for i in owner.parts.tested.tolist() if files[i] in copies]
    return {SEARCHED: float(len(searched)), FOUND: float(sum(map(bool, searched)))} if searched else {}


def _nearest(points: torch.Tensor, turns: Sequence[tuple[Labelled, torch.Tensor]], purity: float = 1.0) -> torch.Tensor:
    return torch.cat([near_copies(points, images, queries, purity) for images, queries in turns])


def _labelled(owners: Sequence[Owner]) -> Iterator[tuple[Labelled, torch.Tensor]]:
    """For the test part and for each test fold: the images of all owners, and the positions of those to search for."""
    labels = torch.from_numpy(np.concatenate([owner.images.labels for owner in owners]))
    domains = (domain for owner in owners for domain in owner.images.domains)
    numbers: dict[tuple[int, str], int] = {}
    kinds = torch.tensor(
        [numbers.setdefault(kind, len(numbers)) for kind in zip(labels.tolist(), domains, strict=True)]
    )
    is_learned, turns = torch.zeros(len(labels), dtype=torch.bool), torch.full_like(labels, -1)
    is_tested = torch.zeros_like(is_learned)
    start = 0
    for owner in owners:
        is_learned[start + np.concatenate([owner.parts.train, owner.parts.val])] = True
        for scored in owner.parts.scored_turns:
            turns[start + scored.whole] = 1 + max(scored.left_out, default=-1)
            is_tested[start + scored.images] = True
        start += len(owner.images)
    tested = is_tested.nonzero()[:, 0]
    queries = tested[evenly(len(tested), MOST_SEARCHED)]
    for turn in sorted({0, *turns[queries].tolist()}):
        yield Labelled(labels, kinds, is_learned & (turns != turn)), queries[turns[queries] == turn]


def _check_time(until: float) -> None:
    if time.monotonic() > until:
        raise OutOfTime
