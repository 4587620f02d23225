"""Tries a reading out: reads its images, searches their groups, and gives them to owners, as a run would."""

from dataclasses import dataclass, replace
from functools import cached_property
from pathlib import Path

from quorate.orchestrator.discovery.doubts import Doubt, doubts_of, dropped
from quorate.orchestrator.discovery.groups import GroupSearch, rules_of, setting
from quorate.orchestrator.discovery.reading import Choices, Reading
from quorate.schemas.base import Choice
from quorate.schemas.errors import DataError
from quorate.schemas.experiment import Data
from quorate.schemas.objective import FEWEST_CLASSES
from quorate.workers.data.images import Images
from quorate.workers.data.layouts import matching_files
from quorate.workers.data.owners import Owners, owners_of, read_images
from quorate.workers.data.part_names import part_named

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
    def is_doubtful(self) -> bool:
        """Whether a doubt is grave."""
        return any(doubt.is_grave for doubt in self.doubts)


def try_reading(reading: Reading, choices: Choices, cache: Path, *, is_site: bool, has_search: bool = True) -> Trial:
    """The result of a reading. has_search: look for groups, which opens some pictures. Raises DataError."""
    reading = as_one_client(reading, choices) if is_site else reading
    if has_search:
        reading, data, images = read_with_groups(reading, choices, cache)
    else:
        data, images = read(reading, cache)
    if not is_site and len(images.classes) < FEWEST_CLASSES[images.objective]:
        where, unreadable = reading.params.get("file") or reading.params.get("root"), len(images.skipped)
        besides = f", besides {unreadable:,} files that cannot be read" if unreadable else ""
        message = f"{where or 'the data'} has a single class, {images.classes[0]!r}{besides}"
        raise DataError(f"{message}: a classifier needs two")
    if is_site:
        return Trial(reading, data, images, owners_of(images, data, seed=0, site="site"), "this site")
    data, owners, note = _with_owners(data, images)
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
    """As `read`, after a search for groups, whose rules the reading gets. Raises DataError."""
    data, images = read(reading, cache)
    if reading.name != "huggingface" and "group" not in choices.columns:
        reading = _with_groups(reading, images, choices)
        data, images = read(reading, cache) if "groups" in reading.params else (data, images)
    return reading, data, images


def as_one_client(reading: Reading, choices: Choices) -> Reading:
    """The reading with domains in place of guessed owners, because the names of a site's clients leave it."""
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


def _with_groups(reading: Reading, images: Images, choices: Choices) -> Reading:
    """The reading with the rules that tie its images together, and with a note on them."""
    root = reading.params.get("root") or next(iter(matching_files(reading.params["file"]))).parent
    search = GroupSearch(images, root, reading.tables, choices.encoding)
    if search.found:
        return reading.changed({"groups": rules_of(search.found)}, *(f"groups: by {one}" for one in search.found))
    warnings = [
        f"warning: groups by {one} would be too few to split, so the accuracy may look better than it is (add more "
        f"of them, or {setting([one])})"
        for one in search.too_few[:1]
    ]
    return reading.changed({}, *warnings)


def _with_owners(data: Data, images: Images) -> tuple[Data, Owners, str]:
    """The data with a partition if they need one, their owners, and a note on these. Raises DataError."""
    owners = owners_of(images, data, seed=0)
    if images.clients:
        return data, owners, "as the data name them"
    if len({domain for owner in owners.clients.values() for domain in owner.domains}) > 1:
        data = data.model_copy(update={"partition": Choice(name="by_domain")})
        return data, owners_of(images, data, seed=0), "each domain is an owner"
    (own,) = (owner.images for owner in owners.clients.values())
    return *_simulated(data, images, own), "there is only one domain, so the owners are simulated"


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
