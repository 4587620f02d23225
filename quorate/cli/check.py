"""`quorate check`: finds everything that is wrong with an experiment, or with one site's data, in one go.

A terminal gets one screen. A file, a pipe and `--verbose` get the resolved experiment as YAML, with the findings as
comments. Problems go to stderr.
"""

import importlib
import shlex
import sys
from contextlib import closing
from pathlib import Path

import click
import yaml

from quorate.api.findings import Findings
from quorate.api.gpu_check.supervisor import check_gpu
from quorate.api.site_checks import check_sites
from quorate.api.starting_message import starting
from quorate.cli.options import EXPERIMENT, SET, _with_weights_beside
from quorate.infra import logs, settings
from quorate.infra.access.signatures import POOL
from quorate.infra.formats.yaml_files import read_mapping
from quorate.infra.libraries import loading_torch
from quorate.infra.network import proxy
from quorate.infra.runtime import connect_worker
from quorate.infra.settings import Settings, current_worker_key
from quorate.infra.sites import joining
from quorate.infra.sites.invitation import Invitation
from quorate.infra.terminal.formatting import echo
from quorate.orchestrator.service.spool import Spool
from quorate.reports.screen import Step
from quorate.schemas.advice import Command, Flag, joined
from quorate.schemas.errors import ConfigError, StoreError
from quorate.workers.governance.site_file import SITE_FILE, is_site_file


@click.command()
@click.argument("experiment", type=EXPERIMENT, required=False)
@SET
@click.option("-v", "--verbose", is_flag=True, help="Print all findings, and the experiment with all defaults.")
@click.option("--gpu", is_flag=True, help="Check this machine's GPU instead, in at most five minutes.")
def check(experiment: Path | None, overrides: tuple[str, ...], verbose: bool = False, gpu: bool = False) -> None:
    """Check an EXPERIMENT and its data, or a site.yaml, and list everything that would stop a run.

    A file or a pipe gets what --verbose prints, which is valid YAML.

    --gpu encodes and trains on the GPU, and compares the results with the CPU. It reads no data. It takes the backbone
    of the EXPERIMENT, or else SigLIP.

    The GPU's results must be within 2 % of the CPU's, or 10 % in half precision. The exit code is 1 if a trial fails,
    crashes or runs out of time, and 2 without a usable GPU or backbone. The five minutes include the download, so on a
    slow connection run `quorate weights` first.
    """
    if gpu:
        _check_gpu(experiment, overrides)
        return
    if experiment is None:
        raise click.MissingParameter(ctx=click.get_current_context(), param_hint="'EXPERIMENT'", param_type="argument")
    with starting(experiment, overrides):
        logs.setup("error")
        is_site = is_site_file(read_mapping(experiment).keys())
        if is_site and overrides:
            raise ConfigError(f"--set changes an experiment, and {experiment} describes the data of a site")
        with loading_torch():
            importlib.import_module("quorate.api.checks")
    findings = Findings(holds_facts=True)
    arguments = [experiment, *(Flag("set", override) for override in overrides)]
    if is_site:
        _with_weights_beside(click.get_current_context(), None, experiment)
        document, step = "", _check_site(experiment, settings.read(), findings)
    else:
        document, verb = _check_experiment(experiment, overrides, settings.read(), findings)
        step = Step("run", Command(verb, *arguments))
    if verbose or not sys.stdout.isatty():
        ready = f"ready to {step.purpose}: " + step.command
        sys.exit(findings.print_all(ready, subject=str(experiment), document=document))
    again = Command("check", *arguments)
    details = Step("see all that can leave" if is_site else "see all facts and settings", again + " --verbose")
    sys.exit(findings.print_short(str(experiment), [step, details], again))


def _check_gpu(file: Path | None, overrides: tuple[str, ...]) -> None:
    """A site.yaml names no backbone, but the weights may be beside it."""
    if file and is_site_file(read_mapping(file).keys()):
        _with_weights_beside(click.get_current_context(), None, file)
        file = None
    click.echo("checking the GPU, for at most five minutes ...", err=True)
    with closing(check_gpu(file, overrides)) as lines:
        for line in lines:
            echo(line)


def _check_experiment(
    path: Path, overrides: tuple[str, ...], environment: Settings, findings: Findings
) -> tuple[str, str]:
    """Returns the experiment with all defaults as YAML, and the command that runs it."""
    from quorate.api.checks import add_notes, check_experiment  # noqa: PLC0415
    from quorate.orchestrator.experiment.defaults import with_defaults  # noqa: PLC0415
    from quorate.orchestrator.experiment.loader import resolve_file  # noqa: PLC0415
    from quorate.orchestrator.experiment.preflight import checked_plan  # noqa: PLC0415

    resolved = resolve_file(path, overrides)
    experiment = resolved.experiment
    plan = checked_plan(experiment, environment)
    document = yaml.safe_dump(with_defaults(plan), sort_keys=False, allow_unicode=True)
    check_experiment(plan, environment, findings)
    check_sites(experiment, findings)
    add_notes(resolved, findings)
    return document, "submit" if experiment.sites and Spool().service() else "run"


def _check_site(path: Path, environment: Settings, findings: Findings) -> Step:
    """Returns how the site starts."""
    from quorate.api.checks import check_site  # noqa: PLC0415
    from quorate.workers.execution.site import read_site  # noqa: PLC0415

    check_site(read_site(path), environment, findings)
    return _next_step(path, _check_connection(path, environment, findings), environment)


def _next_step(path: Path, credentials: Invitation | None, environment: Settings) -> Step:
    """How the site starts. One without an invitation has the addresses of the servers in its settings."""
    if not credentials and not environment.bus.startswith("local:"):
        member = (current_worker_key() or "").partition(":")[0]
        name = "NAME" if member in ("", POOL) else member
        return Step("join", Command("worker", Flag("site", name), Flag("data", str(path))))
    steps = [] if path.parent.resolve() == Path.cwd() else [f"cd {shlex.quote(str(path.parent))}"]
    command = joined(" && ", [*steps, Command("join") if credentials else Command("join", "INVITATION")])
    if path.name != SITE_FILE.name:
        command = f"rename the file to {SITE_FILE}, then {command}"
    return Step(f"work as {credentials.site}" if credentials else "join", command)


def _check_connection(path: Path, environment: Settings, findings: Findings) -> Invitation | None:
    """Connect as the worker would, if the site has joined or its settings are loaded. Returns its credentials."""
    credentials = joining.stored_credentials(path.parent / joining.CREDENTIALS)
    member = (current_worker_key() or "").partition(":")[0]
    try:
        if credentials:
            proxy.use(environment.proxy)
            joining.check_connection(credentials)
            findings.add_fact(f"the connection to {credentials.address} works", is_main=True)
        elif member not in ("", POOL):
            connect_worker(environment, member)
            findings.add_fact("the connection to Redis works", is_main=True)
    except (ConfigError, StoreError) as e:
        findings.problems.append(e)
    return credentials
