"""Asks the owner of a site at the level `noise` about pictures that look alike, before it first starts with its data.

Copies in several units escape epsilon, and inflate the score. But whether two pictures look alike depends on the other
images, so no run may act on it. The owner answers once, and `group_table` fixes the answer.
"""

import os
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import cached_property
from pathlib import Path
from typing import Self

from quorate.data.disjoint_sets import connected
from quorate.data.image_contents import with_contents
from quorate.data.images import Images
from quorate.data.look_alikes import with_look_alikes
from quorate.data.multimaps import lists_by_key
from quorate.data.splitting.owners import Owner, Owners
from quorate.data.splitting.private_units import private_units
from quorate.data.train_test_split import all_for_testing
from quorate.infra.disk.file_status import exists
from quorate.infra.terminal.formatting import counted, listed, path_text
from quorate.schemas.advice import Command, Flag, advise
from quorate.schemas.base import canonical, digest
from quorate.schemas.errors import ConfigError, DataError
from quorate.schemas.experiment import SiteData
from quorate.workers.execution.site import read_site
from quorate.workers.governance.unit_record import TABLE, UnitRecord
from quorate.workers.privacy.group_table import GroupTable, patients_of
from quorate.workers.privacy.usable_images import site_images
from quorate.workers.privacy.weak_units import Promise, WeakUnits

FEWEST_UNITS = 5
"""A class needs so many to be proposed for the list of names that leave without noise."""


@dataclass(frozen=True)
class SiteUnits:
    """The units of privacy among some images of a site, by its owner's answer. Everything raises DataError.

    site: as `read_site` returns it. images: as its data name them, with their contents.
    """

    site: SiteData
    images: Images
    cache: Path

    @classmethod
    def read(cls, site: SiteData, cache: Path) -> Self:
        """Return those of the images that a run would read now."""
        units = cls(site, with_contents(site_images(site, cache)), cache)
        _ = units.used  # a damaged table is an error of reading too
        return units

    @property
    def question(self) -> ConfigError | None:
        """What stops the site until its owner has answered; None if nothing does."""
        if self.site.look_alikes or not self._sets:
            return None
        hint = advise(
            "remove the copies, or name the groups with {}, or answer with `{}`: group adopts the {} found, and"
            " distinct confirms that the pictures differ. site.yaml takes that answer as `look_alikes`, Helm as"
            " siteYaml.look_alikes, and Compose as LOOK_ALIKES",
            Command("init", "IMAGES", Flag("site"), Flag("force"), Flag("role", {"group": "FIELD"})).quoted,
            Command("join", Flag("look-alikes", "ANSWER")),
            counted(self.found_count, "group"),
        )
        return ConfigError(f"{self._finding()}; epsilon does not hold for copies in several units", hint=hint)

    @property
    def found_count(self) -> int:
        """The units that are left if the owner adopts the found groups."""
        return len(set(self._found_groups) - {""})

    @property
    def unit(self) -> str:
        """The unit of the site's budget, in words."""
        return self.record.in_words(self.site.policy.unit)

    @cached_property
    def used(self) -> Images:
        """The images that runs use, with the groups that they give them."""
        return self._table.applied(self.images) if self._table else self.images

    @property
    def record(self) -> UnitRecord:
        """What the units are now."""
        groups = patients_of(self.used)
        is_adopted = self._standing.is_adopted if self._standing else self._adopts
        return UnitRecord(
            has_groups=any(groups), alone=groups.count(""), is_adopted=is_adopted, data=_digest(self.site)
        )

    def proposed_classes(self) -> list[str]:
        """Return the classes whose names may leave: those with enough units, and those that the owner has listed."""
        images = self.used
        labels = images.texts or [(images.classes[label],) for label in images.labels]
        units = private_units(images, by_patient=True).tolist()
        found = lists_by_key({(name, unit) for names, unit in zip(labels, units, strict=True) for name in names})
        confirmed = self.site.classes or ()
        return [name for name in images.classes if name in confirmed or len(found[name]) >= FEWEST_UNITS]

    def about_rare_classes(self) -> str:
        """Return a sentence on the classes that are not proposed; empty if there are none."""
        proposed = self.proposed_classes()
        if not (rare := [name for name in self.used.classes if name not in proposed]):
            return ""
        return f"A name stays here if its class has fewer than {FEWEST_UNITS} units of privacy: {listed(rare)}"

    def weak(self, promise: Promise) -> WeakUnits:
        """Return the pictures and patients for which a promise does not hold."""
        owner = Owner("site", self.used, all_for_testing(0))
        return WeakUnits(Owners({owner.name: owner}, {}, self.used.classes), promise, self.cache)

    def fix(self) -> None:
        """Write the groups down, so that they stand. Raises OSError."""
        self.site.private.mkdir(parents=True, exist_ok=True, mode=0o700)
        if self._table:
            self._table.write(self.site.private, self.images)
        self.record.write(self.site.private)

    @cached_property
    def _standing(self) -> UnitRecord | None:
        return _standing_record(self.site)

    @property
    def _adopts(self) -> bool:
        return self.site.look_alikes == "group" and bool(self._sets)

    @cached_property
    def _table(self) -> GroupTable | None:
        if self._standing:
            return GroupTable.read(self.site.private) if self._standing.has_groups else None
        groups = self._found_groups if self._adopts else self.images.groups
        return GroupTable.of(self.images, groups) if any(groups) else None

    @cached_property
    def _likeness(self) -> list[str]:
        """A key for each image, which its look-alikes share. It is empty if the policy leaves the image out."""
        pictures = private_units(self.images, by_patient=False).tolist()
        alike = with_look_alikes(replace(self.images, is_pinned=False), self.cache).copies
        keys = connected(zip(pictures, alike, strict=True))
        if self.site.policy.unit == "group" and any(self.images.groups):
            return [key if group else "" for key, group in zip(keys, self.images.groups, strict=True)]
        return keys

    @cached_property
    def _sets(self) -> list[list[int]]:
        """The images of each picture that is in several units, the largest set first. None once the answer stands."""
        if not must_look(self.site):
            return []
        units = private_units(self.images, by_patient=True)
        sets = lists_by_key((key, i) for i, key in enumerate(self._likeness) if key).values()
        return sorted((own for own in sets if len(set(units[own])) > 1), key=len, reverse=True)

    @cached_property
    def _found_groups(self) -> list[str]:
        """The group of each image, if look-alikes are joined. One with a patient is named after it."""
        patients = patients_of(self.images)
        keys = [key and f"~{digest(key.encode())[:12]}" for key in self._likeness]
        roots = connected(zip(patients, keys, strict=True))
        names = {root: patient for root, patient in zip(roots, patients, strict=True) if patient}
        return [names.get(root, root) for root in roots]

    def _finding(self) -> str:
        patients = patients_of(self.images)
        shared = [own for own in self._sets if all(patients[i] for i in own)]
        if len(shared) == len(self._sets):
            return (
                f"patients or other groups share {counted(len(shared), 'picture')}, such as {self._example(shared[0])}"
            )
        unnamed = [own for own in self._sets if not all(patients[i] for i in own)]
        sets = counted(len(unnamed), "set")
        return (
            f"{sum(map(len, unnamed)):,} pictures in {sets} look like copies or frames of a video, and name no group,"
            f" such as {self._example(unnamed[0])}"
        )

    def _example(self, images: list[int]) -> str:
        paths = (str(self.images.paths[i]).removeprefix(f"{os.getcwd()}{os.sep}") for i in (images[0], images[-1]))
        return " and ".join(path_text(Path(path)) for path in paths)


def open_question(file: Path, cache: Path) -> str:
    """Return what the owner must answer before the site starts. If nothing is left, fix the groups, and return "".

    Raises ConfigError.
    """
    site = read_site(file)
    if not must_look(site):
        return ""
    try:
        units = SiteUnits.read(site, cache)
    except DataError:
        return ""  # the worker cannot read them either, and says why
    if question := units.question:
        return advise("{}: {}", question.message, question.hint)
    try:
        units.fix()
    except OSError as e:
        if units.record.is_adopted:  # other sites start, and report their disk
            raise ConfigError(f"cannot write {e.filename}: {e.strerror}", hint="let the site write there") from None
    return ""


def must_look(site: SiteData) -> bool:
    """Return whether the site has yet to look for look-alikes in these data. site: as `read_site` returns it."""
    return bool(Promise.of_policy(site.policy)) and not _standing_record(site)


def _standing_record(site: SiteData) -> UnitRecord | None:
    """None if the site has not yet started with these data at the level `noise`, or if its table is gone."""
    with suppress(OSError, ValueError):
        record = UnitRecord.read(site.private) if Promise.of_policy(site.policy) else None
        if record and record.data == _digest(site) and (exists(site.private / TABLE) or not record.has_groups):
            return record
    return None


def _digest(site: SiteData) -> str:
    """Changes if the owner names other data, or gives another answer. The site's folder may move."""
    data = site.data.model_dump(mode="json", include={"name", "params"})
    reading = canonical([data, site.policy.unit, site.look_alikes])
    return digest(reading.replace(canonical(str(site.private.parent)).strip(b'"'), b""))
