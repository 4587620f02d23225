"""Tries a reading out: reads its images, searches their groups, and gives them to owners, as a run would."""

from dataclasses import dataclass, replace
from functools import cached_property
from pathlib import Path

import numpy as np

from quorate.orchestrator.discovery.check.doubts import Doubt, doubts_of, dropped
from quorate.orchestrator.discovery.propose.groups import preselected_rules
from quorate.orchestrator.discovery.propose.renames import with_patterns_applied
from quorate.orchestrator.discovery.reading import Choices, Reading
from quorate.schemas.base import Choice
from quorate.schemas.errors import DataError
from quorate.schemas.experiment import Data
from quorate.schemas.objective import FEWEST_CLASSES
from quorate.workers.data.images import Images
from quorate.workers.data.owners import Owners, owners_of, read_images
from quorate.workers.data.reading.layouts import matching_files
from quorate.workers.data.reading.part_names import part_named

SIMULATED_OWNERS = 4

TESTABLE = 10
"""The images, or groups, that a simulated owner gets at least if there are enough."""


@dataclass(frozen=True)
class Trial:
    """What a reading gives. note: a few words on where the owners come from."""

    reading: Reading
    data: Data
    images: Images
    owners: Owners
    note: str

    @cached_property
    def doubts(self) -> list[Doubt]:
        """What suggests that the reading is wrong."""
        drops = dropped(self.images, self.reading.params.get("root", Path()), self.reading.dropped)
        return [*drops, *doubts_of(self.images, self.owners)]

    @property
    def has_simulated_owners(self) -> bool:
        """Whether chance divides the images among the owners."""
        return self.data.partition is not None and self.data.partition.name != "by_domain"


def try_reading(reading: Reading, choices: Choices, cache: Path, *, is_site: bool) -> Trial:
    """The result of a reading. Raises DataError."""
    reading, data, images = read_with_groups(as_one_client(reading, choices) if is_site else reading, choices, cache)
    if not is_site and len(images.classes) < FEWEST_CLASSES[images.objective]:
        where, unreadable = reading.params.get("file") or reading.params.get("root"), len(images.skipped)
        besides = f", besides {unreadable:,} files that cannot be read" if unreadable else ""
        message = f"{where or 'the data'} has a single class, {images.classes[0]!r}{besides}"
        raise DataError(f"{message}: a classifier needs two")
    if is_site:
        return Trial(reading, data, images, owners_of(images, data, seed=0, site="site"), "this site")
    data, owners, note = _with_owners(data, images, by_domain=reading.are_domains_owners)
    return Trial(reading, data, images, owners, note)


def read(reading: Reading, cache: Path) -> tuple[Data, Images]:
    """The data of a reading and their images. They skip unreadable files if there are any. Raises DataError."""
    data = Data(name=reading.name, params=dict(reading.params))
    try:
        images = read_images(data, cache)
    except DataError:
        data = Data(name=reading.name, params={**reading.params, "on_unreadable": "skip"})
        images = read_images(data, cache)
    for_testing = () if images.parts else (name for name in set(images.domains) if part_named(name) in ("val", "test"))
    return data.model_copy(update={"hold_out": tuple(sorted(for_testing))}), images


def read_with_groups(reading: Reading, choices: Choices, cache: Path) -> tuple[Reading, Data, Images]:
    """As `read`, with the patterns of `--rename`, and with preselected groups if none are chosen. Raises DataError."""
    data, images = read(reading, cache)
    if reading.rename_patterns:
        reading = with_patterns_applied(reading, choices.classes, images.classes)
        data, images = read(reading, cache)
    if reading.name == "huggingface" or "group" in choices.columns or "group" in choices.roles:
        return reading, data, images
    own = list(matching_files(reading.params["file"])) if reading.name == "csv" else []
    root = reading.params.get("root") or own[0].parent
    rules, warnings = preselected_rules(images, root, [f for f in reading.tables if f not in own], choices.encoding)
    reading = reading.changed({}, *warnings)
    if rules:
        reading = reading.changed({"groups": rules})
        data, images = read(reading, cache)
    return reading, data, images


def as_one_client(reading: Reading, choices: Choices) -> Reading:
    """The reading with domains in place of guessed owners, because the names of a site's clients leave it."""
    if "owner" in choices.roles:
        return reading
    params = dict(reading.params)
    if "layout" in params and not choices.layout:
        params["layout"] = [text.replace("{owner}", "{domain}") for text in params["layout"]]
    if reading.name == "csv":
        params["file"] = Path(str(params["file"]).replace("{owner}", "{domain}"))
    if reading.name == "csv" and "client" not in choices.columns and reading.owners:
        params["columns"] = {**params.get("columns", {}), "client": None}
    if reading.name == "huggingface" and "client" not in choices.columns:
        params.pop("client", None)
    return replace(reading, params=params)


def _with_owners(data: Data, images: Images, *, by_domain: bool) -> tuple[Data, Owners, str]:
    """The data with a partition if they need one, their owners, and a note on these. Raises DataError."""
    owners = owners_of(images, data, seed=0)
    if images.clients:
        return data, owners, "as the data name them"
    domains = {domain for owner in owners.clients.values() for domain in owner.domains}
    if by_domain and len(domains) > 1:
        data = data.model_copy(update={"partition": Choice(name="by_domain")})
        return data, owners_of(images, data, seed=0), "as the data name them"
    shared = images.take(np.flatnonzero([domain in domains for domain in images.domains])) if data.hold_out else images
    return *_simulated(data, images, shared), "no field names them, so the owners are simulated"


def _simulated(data: Data, images: Images, shared: Images) -> tuple[Data, Owners]:
    """As many owners as can all be trained and tested. shared: the images that are not held out."""
    units = len(set(shared.groups) - {""}) + shared.groups.count("") if shared.groups else len(shared)
    for clients in range(max(1, min(SIMULATED_OWNERS, units // 2)), 0, -1):
        params = {"clients": clients, "at_least": min(TESTABLE, units // clients)}
        data = data.model_copy(update={"partition": Choice(name="dirichlet", params=params)})
        owners = owners_of(images, data, seed=0)
        if all(len(owner.parts.train) and len(owner.parts.test) for owner in owners.clients.values()):
            break
    return data, owners
