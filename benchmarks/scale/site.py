"""A large site beside two small ones, on real servers and workers: `python -m benchmarks.scale.site FOLDER`.

The experiment is what the coordinator's `init` writes, with the tower of a made-up set. FOLDER keeps that set for the
next time, and the logs. It prints the figures of docs/benchmarks.md. For Linux.
"""

import argparse
import json
import re
import shutil
import time
from contextlib import ExitStack
from pathlib import Path
from typing import Any

import yaml

from benchmarks.machine import ROOT, here
from benchmarks.markdown import place, table
from benchmarks.scale import made_up
from benchmarks.stragglers import signals
from benchmarks.stragglers.federation import EXPERIMENT, Federation

LARGE, SMALL_IMAGES, CLASSES = "site-0", 300, 10


class ColdFederation(Federation):
    """Sites that have had no task yet. Only the features of their images are cached."""

    def start(self, made_up_set: Path) -> None:
        """Start the coordinator and the sites, and write the experiment."""
        self.env["QUORATE_CACHE"] = str(made_up_set / "cache")
        for file in (made_up_set / "cache").glob("thumbnails.sqlite*"):
            file.unlink()
        self.coordinator = self._start_coordinator()
        self._join(self.sites)
        self._wait_until_idle()
        self.command("init")
        values = yaml.safe_load((self.folder / EXPERIMENT).read_text(encoding="utf-8"))
        values["model"]["backbone"] = made_up.backbone(made_up_set)
        (self.folder / EXPERIMENT).write_text(yaml.safe_dump(values), encoding="utf-8")


def measure(folder: Path, overrides: list[str]) -> dict[str, str]:
    """Run the experiment once. Returns the rows of the table."""
    root = folder / "federation"
    shutil.rmtree(root, ignore_errors=True)
    with ExitStack() as cleanup:
        federation = ColdFederation(ROOT, folder / "data", root, overrides, cleanup)
        federation.start(folder)
        began, run = time.monotonic(), federation.submit("large", "")
        watcher, site = federation.watch(run), federation.members[LARGE]
        if watcher.process.wait():
            raise SystemExit(watcher.ended())
        seconds, peak = time.monotonic() - began, max(map(_peak_bytes, signals.processes_of(site)))
    report = json.loads((federation.folder / "runs" / run / "report.json").read_text(encoding="utf-8"))
    longest = max(_done_tasks(site.log), key=lambda task: task["seconds"])
    return {
        "wall time": f"{seconds:,.0f} s",
        "peak memory of the large site's worker": f"{peak / 1e9:.1f} GB",
        "its longest task": f"{longest['seconds']:,.0f} s ({longest['kind']}, version {longest['version']})",
        **_outcome(report),
    }


def _outcome(report: dict[str, Any]) -> dict[str, str]:
    ledger, benefit = report["ledger"][LARGE], report.get("benefit") or {}
    gain = benefit.get("clients", {}).get(LARGE, {})
    accuracies = [f"{name} {100 * gain[name]:.1f} %" for name in ("joint", "alone", "personal") if gain.get(name)]
    answered = [name for name in ("own_images", "equal_classes") if LARGE in benefit.get(name, {}).get("owners", {})]
    return {
        "its updates that counted": f"{ledger['accepted'] + ledger['late']}, of {report['version']} versions",
        "its verdict": f"{len(answered)} of 2 questions answered",
        "its models": ", ".join(accuracies) or "none",
    }


def _done_tasks(log: Path) -> list[dict[str, Any]]:
    return [json.loads(line) for line in log.read_text(encoding="utf-8").splitlines() if '"event": "task done"' in line]


def _peak_bytes(pid: int) -> int:
    found = re.search(r"VmHWM:\s*(\d+) kB", Path(f"/proc/{pid}/status").read_text(encoding="utf-8"))
    return 1024 * int(found[1]) if found else 0


def main() -> None:
    """Print the table."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("folder", type=Path)
    parser.add_argument("--images", type=int, default=50_000, help="of the large site")
    parser.add_argument("--set", action="append", default=[], metavar="PATH=YAML", help="change the experiment")
    given, where = parser.parse_args(), here()
    folder = given.folder.absolute() / f"site-{given.images}"
    made_up.prepare(folder, [given.images, SMALL_IMAGES, SMALL_IMAGES], CLASSES)
    rows = [list(row) for row in measure(folder, given.set).items()]
    print(table([f"{given.images:,} + 2 × {SMALL_IMAGES} images", "measured"], rows), place(where), sep="\n")


if __name__ == "__main__":
    main()
