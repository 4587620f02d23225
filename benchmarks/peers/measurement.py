"""Measures the parts of the comparison, each in a process that has no network but loopback."""

import json
import sys
from collections.abc import Sequence
from pathlib import Path
from statistics import StatisticsError

import click

from benchmarks.machine import here
from benchmarks.peers import failures, lora, rounds, simulation, slow_site
from benchmarks.peers.comparison import Part, Row, goals
from benchmarks.peers.environments import OURS, PEERS, installed, ran_alone
from benchmarks.peers.failures import Failures
from benchmarks.peers.lora import LoraTraining
from benchmarks.peers.rounds import Rounds
from benchmarks.peers.simulation import Simulation
from benchmarks.peers.slow_site import SlowSite
from quorate.schemas.base import Frozen

PARTS: dict[str, type[Part]] = {
    "rounds": Rounds, "failures": Failures, "simulation": Simulation, "lora": LoraTraining,
}  # fmt: skip
"""By the name of the module that measures it."""


class Peers(Frozen):
    """What has been measured of each part."""

    rounds: Rounds | None = None
    failures: Failures | None = None
    simulation: Simulation | None = None
    lora: LoraTraining | None = None
    slow_site: SlowSite | None = None

    def rows(self) -> list[Row]:
        """The lines of the table with which the full report opens."""
        parts = (self.rounds, self.simulation, self.lora)
        return [row for part in parts if part for row in part.rows()]


def measure(
    path: Path, cache: Path, parts: Sequence[str] = tuple(PARTS), *, only: Sequence[str] = (), more: bool = False
) -> Peers:
    """Measure the parts; of the others, the file keeps what it has. Installs the peers that are missing.

    only: some of the products. more: keep the earlier runs of these parts, too.
    """
    pythons = dict.fromkeys(OURS, Path(sys.executable)) | installed(cache / "peers", only)
    pythons = {name: python for name, python in pythons.items() if not only or name in only}
    for part in parts:
        where = here()
        versions = where.versions | {peer.package: peer.version for peer in PEERS.values()}
        runs = _alone([sys.executable, "-m", "benchmarks.peers", "--alone", part], pythons)
        found = read(path)  # another part may have been measured meanwhile
        before = getattr(found, part).model_dump()["runs"] if more and getattr(found, part) else ()
        result = {"where": where.model_copy(update={"versions": versions}), "runs": [*before, *runs]}
        found = found.model_copy(update={part: PARTS[part].model_validate(result)})
        _check_comparable(found, part)
        write(path, found)
    return read(path)


def _check_comparable(found: Peers, part: str) -> None:
    try:
        found.rows()
    except KeyError, StatisticsError:
        raise click.UsageError(f"{part} needs Quorate and one of its peers: add both with --only") from None


def read(path: Path) -> Peers:
    """What has been measured so far."""
    return Peers.model_validate_json(path.read_text(encoding="utf-8")) if path.exists() else Peers()


def write(path: Path, found: Peers) -> None:
    """Replace the file of results."""
    path.write_text(found.model_dump_json(indent=1) + "\n", encoding="utf-8")


def section(found: Peers) -> str:
    """Its part of the full report."""
    parts = "\n".join(
        [
            *([rounds.section(found.rounds)] if found.rounds else []),
            *([failures.section(found.failures)] if found.failures else []),
            *([simulation.section(found.simulation)] if found.simulation else []),
            *([lora.section(found.lora)] if found.lora else []),
            *([slow_site.section(found.slow_site)] if found.slow_site else []),
        ]
    )
    return f"""## Beside other products

The same work on Quorate and on its peers, in turn on the same machine, each peer with its best settings that we found.
`python -m benchmarks peers` installs the peers and measures this again. It needs Linux and root, because the products
run in a network namespace with loopback alone. `python -m benchmarks.peers PART --more` adds a repetition of one part.
Measure on an idle machine: other work slows the products unequally.

{goals(found.rows())}
{parts}"""


def _alone(command: Sequence[str], pythons: dict[str, Path]) -> list[object]:
    """What a command prints as JSON, where there is only loopback."""
    said = ran_alone(command, json.dumps({name: str(python) for name, python in pythons.items()}))
    found: list[object] = json.loads(said.splitlines()[-1])
    return found
