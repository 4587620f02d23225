"""What to do with the labels: train on them here, or let the runs of a federation read them."""

from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

from quorate.discovery.show.new_experiment import run_name
from quorate.infra.disk.file_status import exists
from quorate.infra.terminal.formatting import listed, path_text
from quorate.schemas.advice import Command, Flag, advise, joined
from quorate.schemas.experiment import SiteData
from quorate.use.labelled.source import model_names
from quorate.use.labelling.at_site import AtSite
from quorate.use.labelling.session import Session
from quorate.workers.governance.site_file import SITE_FILE


@dataclass(frozen=True)
class NextStep:
    """A text, and the commands that follow it."""

    text: str
    commands: Sequence[str] = ()

    @property
    def line(self) -> str:
        """Both on one line."""
        return joined(" ", [self.text, joined(", then ", self.commands)]) if self.commands else self.text


def next_step(session: Session, source: Path) -> NextStep:
    """Return the advice. source: the folder or the table, as the user has named it."""
    reading = _reading_options(session)
    if session.site:
        return _at_site(session, session.site, source, reading)
    file = f"{run_name(source)}.yaml"
    backbone = Flag("backbone", session.record.backbone) if session.record.backbone else ""
    force = Flag("force") if exists(Path(file)) else ""
    return NextStep("to train:", [Command("init", source, *reading, backbone, force), Command("run", file)])


def _reading_options(session: Session) -> list[Flag]:
    named = {"column": session.columns} | {name: getattr(session.record, name) for name in ("match", "keep", "drop")}
    return [Flag(name, value) for name, value in named.items() if value]


def _unconfirmed(session: Session, site: SiteData) -> list[str]:
    """The classes whose images a site at the level `noise` leaves out."""
    if site.policy.level != "noise" or not site.classes:
        return []
    given = [name for name, count in session.progress().counts.items() if count]
    return sorted(given - model_names(given, site.classes).keys())


def _at_site(session: Session, site: AtSite, source: Path, reading: Sequence[Flag]) -> NextStep:
    if site.data is None:
        if not reading:
            return NextStep("to take part:", [Command("join", site.invitation or "", source)])
        return NextStep(
            "to take part:", [Command("init", source, Flag("site"), *reading), Command("join", site.invitation or "")]
        )
    if not site.reads_table:
        replace_data = Command("init", source, Flag("site"), *reading, Flag("force"))
        text = f"{SITE_FILE} does not name {path_text(session.table)}. To use these labels in place of its data:"
        return NextStep(text, [replace_data, Command("join", site.invitation or "")])
    if new := _unconfirmed(session, site.data):
        return NextStep(f"add {listed(new)} to `classes` in {SITE_FILE}, and start the site again:", [Command("join")])
    if site.invitation:
        return NextStep("to take part:", [Command("join", site.invitation)])
    join = Command("join").quoted
    text = advise("the site's next run has these labels: keep {} running, and tell the coordinator", join)
    if site.data.policy.level == "masks" and site.run:
        text = advise("{}; that run will wait for your {}", text, Command("approve").quoted)
    return NextStep(text)
