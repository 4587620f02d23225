"""Pictures with several findings, and sites that record different ones. A finding brightens one colour."""

import csv
from pathlib import Path

import numpy as np
import yaml
from PIL import Image

from quorate.infra.clock import VirtualClock
from quorate.infra.formats.yaml_files import Document
from quorate.infra.object_store.blobs import FileBlobs
from quorate.infra.runtime import Runtime
from quorate.infra.state_store.state import FileState
from quorate.infra.state_store.stream import FileStream
from quorate.orchestrator import run as runs
from quorate.orchestrator.experiment.loader import parse_experiment, plan
from quorate.workers.execution.site import Site, read_site
from quorate.workers.execution.worker import Worker
from tests.support.policies import unprotected
from tests.support.site_federation import TOY, Federation

FINDINGS = ("boat", "fish", "star")
LOGISTIC = {"objective": "multi_label", "model": {"backbone": TOY}, "method": "logistic"}


def draw(folder, count, seed=0, shares=(0.4, 0.4, 0.4), contrast=140):
    """Return the files, and whether each has each finding."""
    random, folder = np.random.default_rng(seed), Path(folder)
    folder.mkdir(parents=True, exist_ok=True)
    truth = random.random((count, len(FINDINGS))) < shares
    files = [folder / f"{seed}-{number}.png" for number in range(count)]
    for file, has in zip(files, truth, strict=True):
        pixels = 60 + contrast * has + random.normal(0, 8, 3) + random.normal(0, 30, (8, 8, 3))
        Image.fromarray(pixels.clip(0, 255).astype("u1")).save(file)
    return files, truth


def write_table(folder, columns=FINDINGS, count=60, **drawing):
    """Draw pictures, and write `labels.csv` with these of the findings. Return the truth of all."""
    files, truth = draw(folder, count, **drawing)
    places = [FINDINGS.index(name) for name in columns]
    rows = [[file.name, *has[places].astype(int)] for file, has in zip(files, truth, strict=True)]
    with Path(folder, "labels.csv").open("w", newline="") as file:
        csv.writer(file).writerows([["path", *columns], *rows])
    return truth


class Hospitals(Federation):
    """A site for each entry of `columns`, which records these findings. policies: by site."""

    def __init__(self, root, columns, policies=None, **drawing):
        self.root, self.clock, self.workers, self.truth = root, VirtualClock(), {}, {}
        self.stream, self.state = FileStream(root / "state", self.clock), FileState(root / "state")
        self.received = {name: [] for name in columns}
        for seed, (name, own) in enumerate(columns.items()):
            self.truth[name] = write_table(root / name, own, seed=seed, **drawing)
            data = {"name": "csv", "params": {"file": "labels.csv", "label_columns": list(own)}}
            file = root / name / "site.yaml"
            policy = unprotected((policies or {}).get(name))
            file.write_text(yaml.safe_dump({"data": data, "plugins": [TOY], "policy": policy}))
            site = Site(name, read_site(file))
            self.workers[name] = Worker(name="w", stream=self.stream, state=self.state, cache=root / "cache", site=site)

    def experiment(self, **changes):
        values = {"name": "r", "sites": list(self.workers), "rounds": {"versions": 4}} | LOGISTIC | changes
        return parse_experiment(Document(values, "the test"), self.root)

    def run(self, name="r", **changes):
        blobs, key_holder = FileBlobs(self.root / "blobs"), f"file:{self.root}/key-holder"
        runtime = Runtime(blobs=blobs, state=self.state, stream=self.stream, bus=self, key_holder=key_holder)
        return runs.execute(plan(self.experiment(**changes)), runtime, name, lambda _: None)
