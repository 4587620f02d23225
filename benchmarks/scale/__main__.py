"""Runs what `quorate init` writes on made-up sets: `python -m benchmarks.scale FOLDER IMAGES,CLASSES,OWNERS...`.

It prints a table of the results. FOLDER keeps the sets for the next time; 200,000 images take 4 GB there.
With `--against CHECKOUT` it also runs that release on each set, and scikit-learn on the pooled features. For Linux.
"""

import json
import os
import shutil
import subprocess
import sys
import time
from dataclasses import dataclass
from pathlib import Path

import click
import yaml

from benchmarks.machine import ROOT, here
from benchmarks.markdown import place, table

HEAD = [
    "images", "classes", "owners", "program", "CPU s", "wall s", "of these, comparing s", "memory GB", "traffic GB",
    "joint %", "alone %",
]  # fmt: skip
"""Comparing is all that follows the last version: the last scores, and the owners' own and personal models."""


@dataclass(frozen=True)
class Checkout:
    """A release of Quorate, with which commands run in the folder of a set."""

    root: Path
    folder: Path

    def measured_run(self) -> list[str]:
        """Return the cells of HEAD from `program` on."""
        for left_over in ("runs", ".quorate"):
            shutil.rmtree(self.folder / left_over, ignore_errors=True)
        experiment = self._experiment()
        self._start("check", experiment).wait()  # it fills the cache for the search for copies, as a user's would
        began, process = time.monotonic(), self._start("run", experiment, "--name", "measured")
        _, status, used = os.wait4(process.pid, 0)
        if status:
            sys.exit(f"the run failed; see {self.folder / 'log'}")
        seconds = time.monotonic() - began
        report = json.loads((self.folder / "runs/measured/report.json").read_text(encoding="utf-8"))
        if report["encodes"]:
            sys.exit(f"the run encoded the images, so it did not use the made-up features in {self.folder / 'cache'}")
        times = (used.ru_utime + used.ru_stime, seconds, self._comparing_s())
        costs = [*(f"{taken:,.0f}" for taken in times), f"{used.ru_maxrss * 1024 / 1e9:.1f}"]
        accuracies = [f"{100 * report['benefit']['mean'][model]:.1f}" for model in ("joint", "alone")]
        traffic = f"{(report['bytes_up'] + report['bytes_down']) / 1e9:.2f}"
        return [f"Quorate {report['code_version']}", *costs, traffic, *accuracies]

    def _comparing_s(self) -> float:
        lines = (self.folder / "runs/measured/journal.jsonl").read_text(encoding="utf-8").splitlines()
        latest = {event["event"]: event["wall"] for event in map(json.loads, lines)}
        return float(latest["finished"] - latest["committed"])

    def _experiment(self) -> str:
        """What `init` writes, with the set's own tower."""
        file = self.folder / "experiment.yaml"
        if self._start("init", "data", "--to", file.name, "--force").wait():
            sys.exit(f"init failed; see {self.folder / 'log'}")
        values = yaml.safe_load(file.read_text(encoding="utf-8"))
        as_cached = {"precision": "fp32", "reduced_decoding": False}  # others would not find the made-up features
        params = {"weights": str(self.folder / "tower"), **as_cached}
        values["model"]["backbone"] = {"name": "open_clip", "params": params}
        file.write_text(yaml.safe_dump(values), encoding="utf-8")
        return file.name

    def _start(self, *words: str) -> subprocess.Popen[bytes]:
        environment = os.environ | {"PYTHONPATH": str(self.root), "QUORATE_CACHE": str(self.folder / "cache")}
        with (self.folder / "log").open("ab") as log:
            command = [sys.executable, "-m", "quorate", *words]
            return subprocess.Popen(command, cwd=self.folder, env=environment, stdout=log, stderr=log)


def _in_own_process(module: str, *words: str) -> str:
    """What a module prints. This process stays small, because a child's peak memory is at least that of its parent."""
    command = [sys.executable, "-m", f"benchmarks.scale.{module}", *words]
    return subprocess.check_output(command, cwd=ROOT, encoding="utf-8")


@click.command(help=__doc__)
@click.argument("root", metavar="FOLDER", type=click.Path(path_type=Path))
@click.argument("sizes", metavar="IMAGES,CLASSES,OWNERS...", nargs=-1, required=True)
@click.option("--against", metavar="CHECKOUT", type=click.Path(exists=True, path_type=Path))
def main(root: Path, sizes: tuple[str, ...], against: Path | None) -> None:
    """Print the table."""
    where, rows = here(), []
    for size in sizes:
        folder = root.absolute() / size.replace(",", "-")
        _in_own_process("made_up", str(folder), *size.split(","))
        measured = [Checkout(ROOT, folder).measured_run()]
        if against:
            measured.append(Checkout(against.absolute(), folder).measured_run())
            measured.append(json.loads(_in_own_process("pooled", str(folder))))
        rows += [[*(f"{int(number):,}" for number in size.split(",")), *cells] for cells in measured]
    print(table(HEAD, rows), place(where), sep="\n")


if __name__ == "__main__":
    main()
