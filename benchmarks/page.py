"""Writes docs/benchmarks.md from the saved results, and makes the full report of `python -m benchmarks details`."""

from pathlib import Path
from typing import Any

from pydantic import BaseModel

from benchmarks import chaos_and_soak, gpu, hostile, memory, overview, race, race_page, recovery, saved_results
from benchmarks.markdown import with_generated
from benchmarks.peers import measurement as peers
from benchmarks.stragglers import page as sites_page
from benchmarks.stragglers import results as sites

RESULTS = Path(__file__).parent / "results"
PAGE = Path(__file__).parent.parent / "docs" / "benchmarks.md"

HEAD = """# Benchmarks in detail

The method, goal and figures of each measurement. The line under each section names the date, the commit, the machine,
its load before the measurement, and the versions.
"""

MODELS: dict[str, type[BaseModel]] = {
    "peers": peers.Peers,
    "memory": memory.Memory,
    "recovery": recovery.Recovery,
    "chaos": chaos_and_soak.Chaos,
    "gpu": gpu.Card,
}
"""Of the benchmarks whose file holds a single measurement."""


def write() -> None:
    """Write the generated part of docs/benchmarks.md."""
    PAGE.write_text(with_generated(PAGE, overview.page(_results() | {"race": sprint()})), encoding="utf-8")


def sprint() -> race.Race | None:
    """The newest race that has the modes which the page shows."""
    return saved_results.newest(RESULTS / "race.json", race.Race, lambda found: not race.missing(found, race.SPRINTERS))


def details() -> str:
    """The full report, as Markdown."""
    sections: dict[str, Any] = {
        "peers": peers.section,
        "memory": memory.section,
        "race": race_page.section,
        "recovery": recovery.section,
        "chaos": chaos_and_soak.section,
        "hostile": hostile.section,
        "gpu": gpu.section,
    }
    results = _results()
    real_sites = sites_page.details(sites.read(sites.FILE))
    return "\n".join([HEAD, real_sites, *(section(results[name]) for name, section in sections.items())])


def _results() -> dict[str, Any]:
    """The stored results by their names. Of a file with several commits, the newest that is complete."""
    files = {name: (RESULTS / f"{name}.json").read_text(encoding="utf-8") for name in MODELS}
    return {name: MODELS[name].model_validate_json(text) for name, text in files.items()} | {
        "race": saved_results.newest(RESULTS / "race.json", race.Race, lambda found: not race.missing(found)),
        "hostile": saved_results.newest(RESULTS / "hostile.json", hostile.Held, lambda held: not hostile.missing(held)),
    }
