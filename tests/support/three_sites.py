"""Three sites at one level of protection, and a pool. They train any method on any objective, and note what leaves."""

import os
from collections import defaultdict
from pathlib import Path

import yaml

from quorate.infra.clock import VirtualClock
from quorate.infra.object_store.blobs import FileBlobs
from quorate.infra.runtime import Runtime
from quorate.infra.state_store.state import FileState
from quorate.infra.state_store.stream import FileStream
from quorate.orchestrator import run as runs
from quorate.orchestrator.experiment.loader import plan
from quorate.orchestrator.storage import run_folder
from quorate.orchestrator.storage.commits import Commits
from quorate.workers.execution.site import Site, read_site
from quorate.workers.execution.worker import Worker
from tests.support.embedded import ignore
from tests.support.masked_sites import enrolment
from tests.support.run_audit import whole
from tests.support.toys import COLOURS, paint

SITES = ("east", "north", "south")
SPLIT = ("train",) * 6 + ("val",) * 2 + ("test",) * 3
"""Of the images of each colour."""
SECRET = "mrs-miller"
"""A part of each file name, patient and caption."""
COLUMNS = {"single_label": "label", "multi_label": "labels", "captions": "caption"}
THINGS = {"amber": "boat", "blue": "fish", "green": "fish"}
"""The second label of each colour. The backbone `tiny` must know these words, or else their texts are equal."""


def draw(root: Path) -> Path:
    """The images of each site, with a table for each objective, and public images."""
    paint(root, domains=SITES, per_class=len(SPLIT))
    paint(root, domains=("public",), per_class=2)
    for site in SITES:
        rows = {objective: [f"path,{column},patient,split"] for objective, column in COLUMNS.items()}
        for painted in sorted((root / site).glob("*/*.png")):
            colour, number = painted.parent.name, int(painted.stem)
            file = painted.rename(root / site / f"{SPLIT[number]}-{colour}-{SECRET}-{number}.png")
            truths = (colour, f"{colour}|{THINGS[colour]}", f"{colour} for {SECRET} {number}")
            for lines, truth in zip(rows.values(), truths, strict=True):
                lines.append(f"{file},{truth},{SECRET}-{site}-{colour}-{number},{SPLIT[number]}")
        for objective, lines in rows.items():
            (root / site / f"{objective}.csv").write_text("\n".join(lines) + "\n")
    return root


class ThreeSites:
    """Each site has a folder in `root`, with its site.yaml. messages, blobs: by site, all that it has sent."""

    def __init__(self, root: Path, images: Path, objective: str, level: str) -> None:
        self.root, self.clock = root, VirtualClock()
        self.stream, self.state = FileStream(root / "state", self.clock), FileState(root / "state")
        self.messages, self.blobs = defaultdict(list), defaultdict(list)
        self.working = None
        self.sites = {name: self._site(name, images / name, objective, level) for name in SITES}
        self.workers = {name: self._worker(site) for name, site in (*self.sites.items(), (None, None))}

    def run(self, experiment) -> Path:
        """Train, audit the run, and return its folder."""
        blobs = FileBlobs(self.root / "blobs")
        runtime = Runtime(blobs, self.state, self.stream, self, key_holder=f"file:{self.root}/key-holder")
        outcome = runs.execute(planned := plan(experiment), runtime, "r", ignore)
        whole(Commits("r", blobs))
        return run_folder.save(outcome, planned.experiment, self.root / "runs")

    def send(self, task, site) -> None:
        self.working = site
        self.workers[site].handle(task.model_dump_json())
        targets = [*task.outputs.values(), *(target for slot in task.clients for target in slot.outputs.values())]
        files = (self.root / "blobs" / target.key for target in targets)
        self.blobs[site] += [file.read_bytes() for file in files if file.exists()]

    def append(self, run, author, body):
        """The stream of the workers."""
        self.messages[self.working].append(body.encode())
        return self.stream.append(run, author, body)

    def sent_by(self, site: str) -> list[bytes]:
        return [*self.messages[site], *self.blobs[site]]

    def backlog(self, site) -> int:
        return 0

    def _site(self, name: str, images: Path, objective: str, level: str) -> Site:
        columns = {COLUMNS[objective]: COLUMNS[objective], "group": "patient"}
        data = {"name": "csv", "params": {"file": str(images / f"{objective}.csv"), "columns": columns}}
        keys = {"data": data, "policy": {"protection": level}}
        if level == "masks":
            keys |= enrolment(self.root, name)
        if level == "noise":
            keys["classes"] = sorted({*COLOURS, *(THINGS.values() if objective == "multi_label" else ())})
        (self.root / name).mkdir()
        (self.root / name / "site.yaml").write_text(yaml.safe_dump(keys))
        return Site(name, read_site(self.root / name / "site.yaml"))

    def _worker(self, site: Site | None) -> Worker:
        return Worker(name="w", stream=self, state=self.state, cache=Path(os.environ["QUORATE_CACHE"]), site=site)
