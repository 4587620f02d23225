"""Interfaces of releases before 0.3 that need more than a new name. `quorate.old_names` leads here."""

from pathlib import Path

from quorate.cli.run import print_result
from quorate.infra import logs
from quorate.infra.terminal.formatting import print_error
from quorate.orchestrator.experiment.loader import resolve_file
from quorate.orchestrator.launching import launcher
from quorate.orchestrator.storage.lease import Lease
from quorate.schemas.report import Report


class Tenure(Lease):
    """A lease with the earlier names of its methods."""

    begin = Lease.acquire
    due = Lease.renewal_due
    keep = Lease.renew
    end = Lease.release


def carry_out(
    path: Path | None, *, name: str | None, resume: str | None, quiet: bool, overrides: tuple[str, ...],
    standby: bool = False,
) -> tuple[Report, Path] | None:  # fmt: skip
    """Run an experiment. Returns its report and its folder, or None if it was interrupted."""
    logs.setup("error")
    experiment = None if path is None else resolve_file(path, overrides)
    try:
        return launcher.launch(experiment, name=name, resume=resume, standby=standby, quiet=quiet)
    except launcher.Interrupted as e:
        print_error(f"interrupted; continue with: quorate run --resume {e.run}")
        return None


def run(
    path: Path | None, *, name: str | None, resume: str | None, as_json: bool, overrides: tuple[str, ...],
    standby: bool = False,
) -> int:  # fmt: skip
    """Run an experiment and print its report. Returns the exit code."""
    done = carry_out(path, name=name, resume=resume, quiet=as_json, overrides=overrides, standby=standby)
    if done is None:
        return 130
    report, folder = done
    print_result(report, folder, as_json=as_json)
    return 0 if report.status == "finished" else 1
