"""Lets the owner of a site choose its protection, answer for look-alikes and confirm its classes, in site.yaml."""

from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Literal

import click

from quorate.cli import choosing
from quorate.infra import settings
from quorate.infra.formats.yaml_edits import YamlText
from quorate.infra.terminal.formatting import counted, listed
from quorate.schemas.errors import ConfigError, DataError
from quorate.schemas.experiment import LookAlikeAnswer
from quorate.schemas.policy import WHAT_OTHERS_LEARN, Level
from quorate.workers.governance.site_edits import save, with_answer, with_classes, with_level
from quorate.workers.governance.site_file import read_site_file

if TYPE_CHECKING:
    from quorate.workers.privacy.look_alike_question import SiteUnits


@dataclass(frozen=True)
class SiteChoices:
    """level, answer: what the command says. is_sure: it confirms the classes that are found, and asks nothing."""

    file: Path
    level: Level | None
    is_sure: bool
    answer: LookAlikeAnswer | None = None

    def settle(self, *, is_open: bool) -> None:
        """Write what the owner has said. is_open: the owner has never been asked. Raises ConfigError."""
        can_ask = choosing.is_terminal() and not self.is_sure
        units = units_at(self.file) if is_open and can_ask else None
        if is_open and can_ask and units is None:
            return  # the check that follows says what is wrong with the images
        if level := self._ask_level(units) if units else self.level:
            save(self.file, with_level(YamlText.read(self.file), level))
        if answer := self.answer or (self._ask_about_look_alikes() if can_ask else None):
            save(self.file, with_answer(YamlText.read(self.file), answer))
        if units or self.is_sure:
            self._settle_classes()

    def _ask_level(self, units: "SiteUnits") -> Level:
        choosing.echo("\nWhat may others learn from this site's images?", err=True)
        for level, sentence in WHAT_OTHERS_LEARN.items():
            price = _price(units) if level == "noise" else ""
            choosing.echo(f"  {level:<7}{sentence}{price}", err=True, indent=9 * " ")
        choosing.echo("No level hides that this site takes part, or when it answers.", err=True)
        if self.level:
            return self.level
        levels = click.Choice(list(WHAT_OTHERS_LEARN))
        usual = read_site_file(self.file).policy.level
        return click.prompt("Protection", usual, type=levels, err=True)

    def _ask_about_look_alikes(self) -> LookAlikeAnswer | None:
        from quorate.workers.execution.site import read_site  # noqa: PLC0415
        from quorate.workers.privacy.look_alike_question import must_look  # noqa: PLC0415

        units = units_at(self.file) if must_look(read_site(self.file)) else None
        if not (units and (question := units.question)):
            return None
        ways: dict[LookAlikeAnswer | Literal["stop"], str] = {
            "group": f"Adopt the {counted(units.found_count, 'group')} found. Later images without a group stay out.",
            "distinct": "Confirm that the pictures differ.",
            "stop": "Remove the copies, or name the groups yourself.",
        }
        choosing.echo(f"\n{question.message[0].upper()}{question.message[1:]}.", err=True)
        for word, sentence in ways.items():
            choosing.echo(f"  {word:<10}{sentence}", err=True, indent=12 * " ")
        answer = click.prompt("Answer", type=click.Choice(list(ways)), err=True)
        if answer == "stop":
            raise ConfigError("the site has not started", hint=question.hint)
        return answer

    def _settle_classes(self) -> None:
        site = read_site_file(self.file)
        units = units_at(self.file) if site.policy.level == "noise" and site.classes is None else None
        if not (units and not units.question and (names := units.proposed_classes())):
            return
        choosing.echo(f"Class names leave without noise. This site has: {listed(names, len(names))}", err=True)
        if note := units.about_rare_classes():
            choosing.echo(note, err=True)
        if self.is_sure or click.confirm("May these names leave?", default=None, err=True):
            save(self.file, with_classes(YamlText.read(self.file), names))


def units_at(file: Path) -> "SiteUnits | None":
    """Return the units of the site with this file; None if its images cannot be read."""
    from quorate.workers.execution.site import read_site  # noqa: PLC0415
    from quorate.workers.privacy.look_alike_question import SiteUnits  # noqa: PLC0415

    with suppress(ConfigError, DataError):
        return SiteUnits.read(read_site(file), settings.read().cache)
    return None


def _price(units: "SiteUnits") -> str:
    from quorate.protection.price import rough_cost  # noqa: PLC0415

    images = units.used
    if not images.classes:
        return " It does not work with captions."
    alone = units.record.alone
    count = len(set(images.groups) - {""}) + alone
    points = rough_cost(count, len(images.classes))
    return (
        f" Here it protects each {units.unit}. With {counted(count, 'image' if alone else 'patient')} at each of three"
        f" sites, the joint model loses roughly {points} points of accuracy."
    )
