"""Lets the owner of a site choose its protection and confirm its classes, and writes both into site.yaml."""

from contextlib import suppress
from dataclasses import dataclass
from functools import cached_property
from pathlib import Path
from typing import TYPE_CHECKING

import click

from quorate.cli import choosing
from quorate.infra import settings
from quorate.infra.formats.yaml_edits import YamlText
from quorate.infra.terminal.formatting import counted, listed
from quorate.schemas.errors import ConfigError, DataError
from quorate.schemas.policy import WHAT_OTHERS_LEARN, Level
from quorate.workers.governance.site_edits import save, with_classes, with_level
from quorate.workers.governance.site_file import read_site_file

if TYPE_CHECKING:
    from quorate.data.splitting.owners import Owners


@dataclass
class SiteChoices:
    """level: the one that the command names. is_sure: it confirms the classes that are found, and asks nothing."""

    file: Path
    level: Level | None
    is_sure: bool

    def settle(self, *, is_open: bool) -> None:
        """Write what the owner has said. is_open: the owner has never been asked. Raises ConfigError."""
        asks = is_open and choosing.is_terminal() and not self.is_sure
        if asks and self._owners is None:
            return  # the check that follows says what is wrong with the images
        if level := self._ask_level() if asks else self.level:
            save(self.file, with_level(YamlText.read(self.file), level))
        if asks or self.is_sure:
            self._settle_classes()

    def _ask_level(self) -> Level:
        choosing.echo("\nWhat may others learn from this site's images?", err=True)
        for level, sentence in WHAT_OTHERS_LEARN.items():
            price = self._price() if level == "noise" else ""
            choosing.echo(f"  {level:<7}{sentence}{price}", err=True, indent=9 * " ")
        choosing.echo("No level hides that this site takes part, or when it answers.", err=True)
        if self.level:
            return self.level
        levels = click.Choice(list(WHAT_OTHERS_LEARN))
        usual = read_site_file(self.file).policy.level
        return click.prompt("Protection", usual, type=levels, err=True)

    def _price(self) -> str:
        from quorate.orchestrator.experiment.privacy_price import rough_cost  # noqa: PLC0415

        owners = self._owners
        if not (owners and owners.classes):
            return " It does not work with captions."
        images = [owner.images for owner in owners.clients.values()]
        patients = {group for own in images for group in own.groups if group}
        alone = sum(len(own) - sum(map(bool, own.groups)) for own in images)
        units = counted(len(patients) + alone, "patient" if owners.has_groups else "image")
        points = rough_cost(len(patients) + alone, len(owners.classes))
        return f" With {units} at each of three sites, the joint model loses roughly {points} points of accuracy."

    def _settle_classes(self) -> None:
        site = read_site_file(self.file)
        if site.policy.level != "noise" or site.classes is not None or not (self._owners and self._owners.classes):
            return
        found = self._owners.classes
        choosing.echo(f"Class names leave without noise. This site has: {listed(found, len(found))}", err=True)
        if self.is_sure or click.confirm("May these names leave?", default=None, err=True):
            save(self.file, with_classes(YamlText.read(self.file), found))

    @cached_property
    def _owners(self) -> "Owners | None":
        return owners_at(self.file)


def owners_at(file: Path) -> "Owners | None":
    """Return the owners of the site with this file; None if its images cannot be read."""
    from quorate.data.splitting.owners import read_owners  # noqa: PLC0415
    from quorate.workers.execution.site import read_site  # noqa: PLC0415

    with suppress(ConfigError, DataError):
        return read_owners(read_site(file).data, seed=0, cache=settings.read().cache, site="site")
    return None
