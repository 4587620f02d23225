"""`python -m benchmarks.peers.compass IMAGES --split`: Quorate and APPFL's FedCompass with the same slow site.

Both run where there is only loopback, and never get the test images. They leave every version of their model with its
time in a scratch folder, and this process scores them afterwards.
"""

import shutil
import subprocess
import sys
import time
from collections.abc import Callable, Sequence
from contextlib import ExitStack, chdir, closing
from itertools import groupby
from pathlib import Path
from statistics import fmean
from tempfile import TemporaryDirectory, mkdtemp

import click
import numpy as np
import torch

from benchmarks import page
from benchmarks.machine import ROOT, here
from benchmarks.peers import environments, measurement, slow_site
from benchmarks.peers.slow_site import APPFL, APPFL_S, METHODS, Run, SlowSite
from benchmarks.photos.baselines import unit_features
from benchmarks.photos.experiments import written
from benchmarks.photos.runner import features_of
from benchmarks.photos.sets import split_copy, split_option
from benchmarks.stragglers import signals
from benchmarks.stragglers.cases import SLOWER_BY, Case
from benchmarks.stragglers.federation import Federation, sites_in
from quorate.api.functions import read
from quorate.compute.tensors import Tensors, unpack
from quorate.infra import logs, settings
from quorate.infra.local.child_process import Child, start, wait_for
from quorate.infra.local.free_ports import free_port
from quorate.infra.runtime import connect_blobs
from quorate.infra.site_access import keyed_settings
from quorate.learning.inference.adapter_file import Adapter, flatten_groups
from quorate.learning.inference.classifier import attached
from quorate.orchestrator.storage import keys, run_folder
from quorate.orchestrator.storage.commits import Commits
from quorate.orchestrator.storage.outages import warn_once
from quorate.schemas.errors import BlobMissing
from quorate.schemas.names import reading

TEST_EVERY, POLL_S, LIMIT_S = 4, 0.1, 600.0
FEATURES, IMAGES, VERSIONS = "features.pt", "images", ".versions"
"""In the scratch folder, beside a file of versions for each run."""
FOLDER = click.Path(exists=True, file_okay=False, resolve_path=True, path_type=Path)


@click.command(help=__doc__)
@click.argument("images", type=FOLDER)
@split_option
@click.option("--tune", is_flag=True, help="Only search for APPFL's best settings, and print them.")
@click.option("--repeats", type=click.IntRange(1), default=5, help="Runs of each product, in turns.")
@click.option("--beside", type=FOLDER, help="A checkout of another release, which takes turns with this one.")
@click.option("--to", type=click.Path(path_type=Path), help="Another file of results; the page then stays as it is.")
@click.option("--alone", type=Path, hidden=True, help="APPFL's Python. Run here; IMAGES is the scratch folder.")
def main(
    *, images: Path, split: bool, tune: bool, repeats: int, beside: Path | None, to: Path | None, alone: Path | None
) -> None:
    if alone:
        return _run_products(images, alone, repeats, beside, tune=tune)
    logs.set_up_library()
    images, where, path = split_copy(images) if split else images, here(), to or page.RESULTS / "peers.json"
    if len(sites_in(images)) != 4:
        raise click.UsageError("IMAGES needs four folders of sites, or three with --split")
    python = environments.python_of(environments.APPFL, settings.read().cache / "peers")
    with TemporaryDirectory(prefix="quorate-bench-") as folder:
        task = Task(images, Path(folder))
        command = [sys.executable, "-m", "benchmarks.peers.compass", folder, "--alone", str(python)]
        command += [f"--repeats={repeats}", *([f"--beside={beside}"] if beside else [])]
        said = environments.ran_alone([*command, *(["--tune"] if tune else [])])
        if tune:
            return click.echo(said)
        runs = [task.scored(file) for file in sorted(Path(folder).glob(f"*{VERSIONS}"))]
    stored = measurement.read(path)
    found = SlowSite(
        where=where.model_copy(update={"versions": where.versions | {"appfl": environments.APPFL.version}}),
        images=images.name, tested=len(task.test), slower_by=SLOWER_BY, runs=tuple(runs),
    )  # fmt: skip
    measurement.write(path, stored.model_copy(update={"slow_site": found}))
    if not to:
        page.write()
    return click.echo(slow_site.section(found))


class Task:
    """Keeps back a part of each class of each site, and puts the other images and their features into the folder."""

    def __init__(self, images: Path, folder: Path) -> None:
        files, self.folder = sorted(images.glob("*/*/*")), folder
        shuffled = sorted((files[i] for i in np.random.default_rng(0).permutation(len(files))), key=lambda f: f.parent)
        self.test, self.classes = shuffled[::TEST_EVERY], sorted({file.parent.name for file in files})
        self.experiment = read(written(images), None, {})
        self.features = features_of(self.experiment.model.backbone.model_dump_json(), settings.read().cache)
        training = [file for file in shuffled if file not in self.test]
        for file in training:
            (folder / IMAGES / file.parent.relative_to(images)).mkdir(parents=True, exist_ok=True)
            shutil.copyfile(file, folder / IMAGES / file.relative_to(images))
        sites = {site: self._examples(list(own)) for site, own in groupby(training, _site)}
        torch.save({"classes": self.classes, "sites": sites}, folder / FEATURES)

    def scored(self, file: Path) -> Run:
        """The run whose versions are in this file."""
        if file.name.startswith(APPFL):
            x, _ = self._examples(self.test)
            return self._scored(file, lambda model: torch.nn.functional.linear(x, **model), self.classes)
        facts = run_folder.checked_adapter(file.with_suffix(".safetensors")).facts
        if facts.backbone_fingerprint != self.features.backbone.fingerprint:
            raise click.ClickException(f"APPFL had other features than {file.stem}")

        def scores(model: Tensors) -> torch.Tensor:
            answers = attached(Adapter(facts, model), self.features).classify(self.test)
            return torch.stack([torch.as_tensor(answer) for answer in answers])

        return self._scored(file, scores, facts.classes)

    def _examples(self, files: Sequence[Path]) -> tuple[torch.Tensor, torch.Tensor]:
        x = torch.from_numpy(unit_features(files, self.experiment, self.features)).float()
        return x, torch.tensor([self.classes.index(file.parent.name) for file in files])

    def _scored(self, file: Path, scores: Callable[[Tensors], torch.Tensor], classes: Sequence[str]) -> Run:
        points, (product, release, _) = [], file.stem.split("-")
        for seconds, model in torch.load(file):
            answers = dict(zip(self.test, scores(model).argmax(dim=1).tolist(), strict=True))
            sites = (own for _, own in groupby(self.test, _site))
            right = (fmean(reading(classes[answers[f]]) == reading(f.parent.name) for f in own) for own in sites)
            points.append((round(seconds, 2), round(fmean(right), 4)))
        changes = [next(same) for _, same in groupby(points[:-1], lambda point: point[1])]
        return Run(product=product, release=release, curve=(*changes, points[-1]))


def _site(file: Path) -> str:
    return file.parents[1].name


def _run_products(folder: Path, python: Path, repeats: int, beside: Path | None, *, tune: bool) -> None:
    links = subprocess.run(["ip", "-brief", "link", "show", "up"], capture_output=True, encoding="utf-8", check=True)
    if [line.split()[0] for line in links.stdout.splitlines()] != ["lo"]:
        raise click.UsageError("APPFL may run only where there is nothing but loopback: leave out --alone")
    if tune:
        job = ("-m", "benchmarks.peers.appfl_tuning", folder / FEATURES, str(SLOWER_BY))
        click.echo(environments.ran(python, *job, env={"HOME": str(folder)}))
        return
    with ExitStack() as cleanup:
        federations = [cleanup.enter_context(closing(_federation(at, folder))) for at in (ROOT.resolve(), beside) if at]
        for number in range(repeats):
            _run_appfl(folder, python, _file(folder, APPFL, "", number))
            for federation, release in zip(federations, ("", federations[-1].version), strict=False):
                for method in METHODS:
                    _run_quorate(federation, method, _file(folder, method, release, number))
                federation.freeze()


def _file(folder: Path, product: str, release: str, number: int) -> Path:
    """Where a run leaves its versions. release: as in `Run`."""
    return folder / f"{product}-{release}-{number}{VERSIONS}"


def _federation(checkout: Path, folder: Path) -> Federation:
    root = Path(mkdtemp(dir=folder))
    federation = Federation(checkout, folder / IMAGES, root, ["secure_aggregation=false"], LIMIT_S)
    federation.env["HF_HUB_OFFLINE"] = "1"
    return federation


def _run_appfl(folder: Path, python: Path, to: Path) -> None:
    logs = Path(mkdtemp(dir=folder))
    job: list[str | Path] = [python, "-m", "benchmarks.peers.appfl_job", folder / FEATURES, str(free_port())]
    env = {"PYTHONPATH": str(ROOT), "HOME": str(folder), "OMP_NUM_THREADS": "1"}
    children: list[Child] = []
    with ExitStack() as cleanup:
        for site in ("", *sites_in(folder / IMAGES)):
            children.append(start(site or "server", [*job, site], logs, env=env, cwd=folder, stdin=subprocess.PIPE))
            cleanup.callback(signals.kill, children[-1])
        server, *clients = children
        for child in children:
            _wait_for_line(child, "ready")
        with signals.slowed(clients[-1], SLOWER_BY):
            began = time.time()
            _tell(*clients)
            time.sleep(APPFL_S)
        if endings := [ending for child in children if (ending := child.ended())]:
            raise click.ClickException(endings[0])
        _tell(server)
        _wait_for_line(server, "saved")
    versions = [(wall - began, model) for wall, model in torch.load(folder / f"{APPFL}.pt")]
    torch.save([version for version in versions if version[0] <= APPFL_S], to)


def _tell(*children: Child) -> None:
    for child in children:
        assert child.process.stdin
        child.process.stdin.close()


def _wait_for_line(child: Child, line: str) -> None:
    wait_for(lambda: line.encode() in child.log.read_bytes().splitlines(), child, LIMIT_S)


def _run_quorate(federation: Federation, method: str, to: Path) -> None:
    federation.prepare(Case(method, "slow"))
    with chdir(federation.folder):
        blobs = connect_blobs(keyed_settings() or settings.read(), warn_once)
    with signals.slowed(federation.members[federation.troubled], SLOWER_BY):
        began = time.time()
        run = federation.submit("compass", method)
        watch = federation.watch(run)
        versions = _fetched(Commits(run, blobs), watch)
    if watch.process.returncode:
        raise click.ClickException(watch.ended())
    shutil.copyfile(federation.folder / "runs" / run / run_folder.ADAPTER, to.with_suffix(".safetensors"))
    models = [(wall - began, flatten_groups({g: unpack(data) for g, data in of.items()})) for wall, of in versions]
    torch.save(models, to)


def _fetched(commits: Commits, watch: Child) -> list[tuple[float, dict[str, bytes]]]:
    """Each version's models, and when they were first seen in the store. A run deletes most of them soon after."""
    found: list[tuple[float, dict[str, bytes]]] = []
    until = time.monotonic() + LIMIT_S
    while True:
        has_ended = watch.process.poll() is not None
        try:
            commit = commits.read(keys.version(commits.run, len(found)))
        except BlobMissing:
            if has_ended:
                return found
            if time.monotonic() > until:
                raise click.ClickException(f"{commits.run} has not ended in {LIMIT_S:g} s") from None
            time.sleep(POLL_S)
        else:
            found.append((time.time(), {g: commits.blobs.get(b) for g, b in commit.models[commit.version].items()}))


if __name__ == "__main__":
    main()
