"""`quorate check`: finds everything that is wrong with an experiment, or with one site's data, in one go.

Prints the resolved experiment as YAML, with the findings as comments, on stdout, and one line per problem on stderr.
"""

import shlex
import sys
from collections.abc import Set
from pathlib import Path

import click
import yaml

from quorate.infra import logs, proxy, settings
from quorate.infra.access.signatures import POOL
from quorate.infra.formats.yaml_files import read_mapping
from quorate.infra.libraries import loading_torch
from quorate.infra.runtime import connect_worker
from quorate.infra.settings import Settings, current_worker_key
from quorate.infra.sites import joining
from quorate.infra.sites.invitation import Invitation
from quorate.orchestrator.api.findings import Findings
from quorate.orchestrator.api.starting_message import print_starting
from quorate.orchestrator.cli.options import EXPERIMENT, SET, _with_weights_beside
from quorate.orchestrator.cli.site_checks import check_sites
from quorate.orchestrator.formatting import plain
from quorate.orchestrator.service.spool import Spool
from quorate.schemas.errors import ConfigError, StoreError
from quorate.schemas.experiment import Experiment, SiteData
from quorate.workers.governance.site_file import SITE_FILE


@click.command()
@click.argument("experiment", type=EXPERIMENT)
@SET
def check(experiment: Path, overrides: tuple[str, ...]) -> None:
    """Check an EXPERIMENT and its data, or a site.yaml, and list everything that would stop a run."""
    print_starting(experiment, overrides)
    logs.setup("error")
    document = read_mapping(experiment)
    if not _is_site(document.keys()):
        sys.exit(_check_experiment(experiment, overrides, settings.read()))
    if overrides:
        raise ConfigError(f"--set changes an experiment, and {experiment} describes the data of a site")
    _with_weights_beside(click.get_current_context(), None, experiment)
    sys.exit(_check_site(experiment, settings.read()))


def _is_site(keys: Set[str]) -> bool:
    """Whether a file with these keys is meant as a site.yaml, even if one of them belongs into an experiment."""
    foreign = keys & (Experiment.model_fields.keys() - SiteData.model_fields.keys())
    has_own = bool(keys & (SiteData.model_fields.keys() - {"data"}))
    return "data" in keys and "method" not in keys and (has_own or foreign.isdisjoint({"name", "model", "rounds"}))


def _check_experiment(path: Path, overrides: tuple[str, ...], environment: Settings) -> int:
    with loading_torch():
        from quorate.orchestrator.api.checks import check_experiment  # noqa: PLC0415
        from quorate.orchestrator.experiment.defaults import with_defaults  # noqa: PLC0415
        from quorate.orchestrator.experiment.loader import read_experiment  # noqa: PLC0415
        from quorate.orchestrator.experiment.preflight import checked_plan  # noqa: PLC0415

    experiment, findings = read_experiment(path, overrides), Findings()
    plan = checked_plan(experiment, environment)
    click.echo(yaml.safe_dump(with_defaults(plan), sort_keys=False, allow_unicode=True), nl=False)
    check_experiment(plan, environment, findings)
    check_sites(experiment, findings)
    verb = "submit" if experiment.sites and Spool().service() else "run"
    command = shlex.join(["quorate", verb, str(path), *(word for o in overrides for word in ("--set", o))])
    return findings.print_all(f"ready to run: {plain(command)}")


def _check_site(path: Path, environment: Settings) -> int:
    with loading_torch():
        from quorate.orchestrator.api.checks import check_site  # noqa: PLC0415
        from quorate.workers.execution.site import read_site  # noqa: PLC0415

    findings = Findings()
    check_site(read_site(path), environment, findings)
    credentials = _check_connection(path, environment, findings)
    return findings.print_all(plain(_next_step(path, credentials, environment)))


def _next_step(path: Path, credentials: Invitation | None, environment: Settings) -> str:
    """How the site starts. One without an invitation has the addresses of the servers in its settings."""
    if not credentials and not environment.bus.startswith("local:"):
        return f"ready to join: quorate worker --site NAME --data {shlex.quote(str(path))}"
    steps = [] if path.parent.resolve() == Path.cwd() else [f"cd {shlex.quote(str(path.parent))}"]
    command = " && ".join([*steps, "quorate join" if credentials else "quorate join INVITATION"])
    if path.name != SITE_FILE.name:
        command = f"rename the file to {SITE_FILE}, then {command}"
    return f"ready to work as {credentials.site}: {command}" if credentials else f"ready to join: {command}"


def _check_connection(path: Path, environment: Settings, findings: Findings) -> Invitation | None:
    """Connect as the worker would, if the site has joined or its settings are loaded. Returns its credentials."""
    credentials = joining.stored_credentials(path.parent / joining.CREDENTIALS)
    member = (current_worker_key() or "").partition(":")[0]
    try:
        if credentials:
            proxy.use(environment.proxy)
            joining.check_connection(credentials)
            findings.add_fact(f"the connection to {credentials.address} works")
        elif member not in ("", POOL):
            connect_worker(environment, member)
            findings.add_fact("the connection to Redis works")
    except (ConfigError, StoreError) as e:
        findings.problems.append(e)
    return credentials
