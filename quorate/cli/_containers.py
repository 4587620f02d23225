"""The steps of compose.yaml before and after a run: an experiment for the user's folder, and the result for the host.

They are not commands of `quorate`, because they only make sense with the mounts of that file.
"""

import contextlib
import fcntl
import io
import json
import os
import re
import shlex
import shutil
from itertools import count
from pathlib import Path

import click

from quorate.cli.app import program
from quorate.cli.options import FILE
from quorate.infra import logs
from quorate.infra.disk.file_status import exists
from quorate.orchestrator.storage.run_folder import FOLDER, REPORT, atomic_folder
from quorate.orchestrator.storage.run_listing import runs_with
from quorate.schemas.errors import DataError

PAGE = "report.html"


@click.group("quorate")
def steps() -> None:
    """The steps of compose.yaml."""


@steps.command()
@click.argument("images", type=FILE)
@click.argument("experiment", type=FILE)
@click.option("--host-folder", default="", help="IMAGES as the host calls it. Without it there is nothing to do.")
@click.option("--unless", default="", help="The user's own experiment. With it there is nothing to do.")
@click.option("--options", default="", help="More options for `quorate init`.")
def prepare(images: Path, experiment: Path, host_folder: str, unless: str, options: str) -> None:
    """Write the EXPERIMENT that `quorate init` proposes for IMAGES, and download its model."""
    if unless or not host_folder:
        return
    if not os.access(images, os.R_OK | os.X_OK):
        hint = f"allow it with: setfacl -R -m u:{os.getuid()}:rX {shlex.quote(host_folder)}"
        raise DataError(f"the containers' user {os.getuid()} may not read {host_folder}", hint=hint)
    _propose(images, experiment, Path(host_folder), options)
    _download_model(experiment)


def _propose(images: Path, experiment: Path, host_folder: Path, options: str) -> None:
    """Run `quorate init`, and name the run after the host's folder."""
    from quorate.cli.init import init  # noqa: PLC0415
    from quorate.discovery.show.new_experiment import run_name  # noqa: PLC0415

    try:
        words = [str(images), "--to", str(experiment), "--force", *shlex.split(options)]
    except ValueError as e:
        raise click.UsageError(f"INIT_OPTIONS: {e}") from None
    try:
        with contextlib.redirect_stdout(io.StringIO()) as said:
            init.main(words, "quorate init", standalone_mode=False)
    except DataError as e:
        if "--" in e.hint:
            e.hint += "; put such options into INIT_OPTIONS"
        raise
    click.echo(said.getvalue().partition("\nnext: ")[0])  # Compose takes the next step itself
    name, text = json.dumps(run_name(host_folder)), experiment.read_text(encoding="utf-8")
    experiment.write_text(re.sub(r"(?m)^name: .*$", f"name: {name}", text, count=1), encoding="utf-8")


def _download_model(experiment: Path) -> None:
    """Fill the workers' cache now, when no deadline is running."""
    from quorate.orchestrator.experiment.loader import read_experiment  # noqa: PLC0415
    from quorate.orchestrator.experiment.preflight import backbone_fingerprint  # noqa: PLC0415

    logs.setup("error")
    backbone_fingerprint(read_experiment(experiment))


@steps.command()
@click.argument("results", type=FILE)
@click.option("--owner-of", type=FILE, required=True, help="A folder of the user who gets the result.")
@click.option("--host-folder", required=True, help="RESULTS as the host calls it.")
def deliver(results: Path, owner_of: Path, host_folder: str) -> None:
    """Wait until the orchestrator ends, and copy its run into RESULTS, with a page."""
    _become_owner(owner_of, results)
    earlier = _saved_runs()
    _wait_for_orchestrator()
    for run in sorted(_saved_runs() - earlier):
        shown = Path(host_folder, copy_with_page(run, results).name)
        click.echo(f"the result is in {shown}, and its page is {shown / PAGE}")
        click.echo("`docker compose logs flower` begins with the address and the password of Celery Flower")


def _become_owner(example: Path, results: Path) -> None:
    """Give up root for the owner of a folder. Docker makes a missing `results` for root, so that is handed over."""
    owner = example.stat()
    if results.stat().st_uid == 0 and not any(results.iterdir()):
        os.chown(results, owner.st_uid, owner.st_gid)
    os.setgroups([])
    os.setgid(owner.st_gid)
    os.setuid(owner.st_uid)


def _saved_runs() -> set[Path]:
    return {FOLDER / name for name in runs_with(REPORT, FOLDER)}


def _wait_for_orchestrator() -> None:
    """It holds a lock on the folder of runs for as long as it lives."""
    folder = os.open(FOLDER, os.O_RDONLY)
    fcntl.flock(folder, fcntl.LOCK_SH)
    os.close(folder)


def copy_with_page(run: Path, results: Path) -> Path:
    """Copy the folder of a run, and write its page there. Returns the copy, which never replaces an earlier one."""
    from quorate.orchestrator.storage.journal import read_journal  # noqa: PLC0415
    from quorate.reports.html.file import write_page  # noqa: PLC0415
    from quorate.reports.run_catalog import saved_timeline  # noqa: PLC0415

    names = (run.name if number == 1 else f"{run.name}-{number}" for number in count(1))
    target = next(results / name for name in names if not exists(results / name))
    with atomic_folder(target) as part:
        shutil.copytree(run, part, dirs_exist_ok=True)
    write_page(saved_timeline(target), read_journal(target), target / PAGE)
    return target


if __name__ == "__main__":
    program(steps)
