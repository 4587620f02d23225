"""What the tasks of a run will read from frozen towers on this machine: features of images and of captions."""

from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from quorate.data.encoding._statistics import image_features
from quorate.data.encoding.features import Features
from quorate.data.path_list import PathList
from quorate.data.splitting.owners import Owner
from quorate.learning.method import Method
from quorate.schemas.base import Choice
from quorate.schemas.errors import ConfigError, DataError
from quorate.schemas.experiment import Experiment
from quorate.schemas.messages import ALL, Task
from quorate.workers.execution.resources import Resources
from quorate.workers.execution.targets import caption_rows


@dataclass(frozen=True)
class Need:
    """The features that one backbone computes for the images of some owners, or for their captions."""

    features: Features
    owners: tuple[Owner, ...]
    of_captions: bool = False

    @property
    def size(self) -> int:
        """The number of images."""
        return sum(len(owner.images) for owner in self.owners)

    def encode(self, start: int = 0) -> None:
        """Put what is missing into the cache, from the image with this number on. Raises DataError."""
        if self.of_captions:
            caption_rows([texts for owner in self.owners for texts in owner.images.texts][start:], self.features)
        else:
            self.features.images(PathList(*(owner.images.paths for owner in self.owners))[start:], half=True)


def needs_of(task: Task, method: Method, resources: Resources) -> list[Need]:
    """The needs of the owners here, and in the pool also those of merges. Raises ConfigError, DataError.

    A site with one backbone knows them before the run has agreed on its classes.
    """
    needs: list[Need] = []
    if resources.site or not _experiment(task, None, resources).sites:  # in a run with sites, the pool only merges
        needs += _of_owners(task, method, resources)
    if method.traits.needs_public and not resources.site:
        groups = [method.variant(method.adapter_of(client) or ALL) for client in ("", *sorted(method.named))]
        backbones = [None, *(group.other_backbone for group in groups if group.traits.cached)]
        with suppress(ConfigError, DataError):  # the merges report it, and the run goes on without them
            public = resources.public_owner(resources.setting(task.setting), task.run)
            needs += [Need(_features(task, backbone, resources), (public,)) for backbone in backbones]
    return list(dict.fromkeys(needs))


def _of_owners(task: Task, method: Method, resources: Resources) -> Iterator[Need]:
    """Each owner needs the backbone of its own adapter. One that trains in a tower needs it for zero-shot scores."""
    owners, by_variant = resources.owners_in(task), dict[Method, list[Owner]]()
    modified: dict[Path, int] = {}
    for name, owner in (owners.clients | owners.held_out).items():
        variant = method.variant(method.adapter_of(name) or ALL, name if name in owners.clients else "")
        by_variant.setdefault(variant if method.traits.mixed else method, []).append(
            resources.available(owner, modified)
        )
    for variant, own in by_variant.items():
        yield Need(_features(task, variant.other_backbone, resources), tuple(own))
        if owners.objective == "captions":
            backbone = _experiment(task, variant.other_backbone, resources).model.backbone
            yield Need(resources.features(backbone), tuple(own), of_captions=True)


def _features(task: Task, backbone: Choice | None, resources: Resources) -> Features:
    model = _experiment(task, backbone, resources).model
    return image_features(resources.features(model.backbone), with_statistics=model.inner_blocks)


def _experiment(task: Task, backbone: Choice | None, resources: Resources) -> Experiment:
    """The run's experiment; or that with another backbone, which also encodes the class texts now."""
    if backbone is None:
        return resources.read_setting(task.setting).experiment
    return resources.setting(task.setting).with_backbone(backbone).experiment
