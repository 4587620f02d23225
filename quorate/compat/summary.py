"""What `quorate init` said about a list of readings."""

import shlex
from collections.abc import Sequence
from pathlib import Path

from quorate.compat.discovery import Reading, new_reading
from quorate.data.class_names import name_findings
from quorate.data.findings import Finding
from quorate.data.images import Images
from quorate.data.splitting.owners import Owners
from quorate.discovery.check.all_findings import _unreadable
from quorate.discovery.check.data_warnings import data_warnings
from quorate.discovery.check.leak_checks import shared_groups
from quorate.discovery.check.trial import Trial
from quorate.discovery.show.summary import reading_lines
from quorate.infra.terminal.formatting import counted, listed
from quorate.schemas.experiment import Data

FEW_NAMES = 4


def summary(readings: Sequence[Reading], images: Images, owners: Owners, note: str) -> tuple[str, ...]:
    """The lines for the first reading, whose images and owners these are, and for the others. note: on the owners."""
    best, *others = readings
    trial = Trial(new_reading(best), Data(name=best.name, params=dict(best.params)), images, owners, note)
    findings = [
        *(Finding("note", text, level="note") for text in (*best.notes, *images.notes)),
        *_unreadable(images),
        *(Finding("warning", text) for text in data_warnings(images, owners)),
        *shared_groups(list(owners.clients.values())),
        *name_findings(images.classes),
        *map(_other, others),
    ]
    return tuple(reading_lines(trial, findings, Path.cwd()))


def _other(reading: Reading) -> Finding:
    facts = [counted(reading.images, "image")]
    facts += [f"classes {listed(sorted(reading.classes), FEW_NAMES)}"] if reading.classes else []
    facts += [f"owners {listed(reading.owners, FEW_NAMES)}"] if reading.owners else []
    words = [*reading.option, "--force"] if reading.name == "folder" else ["quorate", "init", *reading.option]
    return Finding("other reading", f"another reading ({'; '.join(facts)}): {shlex.join(words)}", level="note")
