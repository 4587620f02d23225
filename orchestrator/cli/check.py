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
from quorate.infra.runtime import connect_worker
from quorate.infra.settings import Settings, current_worker_key
from quorate.infra.sites.invitation import Invitation
from quorate.orchestrator.api.findings import Findings
from quorate.orchestrator.api.starting_message import print_starting
from quorate.orchestrator.cli.options import EXPERIMENT, SET
from quorate.orchestrator.formatting import plain
from quorate.schemas.errors import ConfigError, StoreError
from quorate.schemas.experiment import Experiment, SiteData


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
    sys.exit(_check_site(experiment, settings.read()))


def _is_site(keys: Set[str]) -> bool:
    """Whether a file with these keys is meant as a site.yaml, even if one of them belongs into an experiment."""
    foreign = keys & (Experiment.model_fields.keys() - SiteData.model_fields.keys())
    has_own = bool(keys & (SiteData.model_fields.keys() - {"data"}))
    return "data" in keys and "method" not in keys and (has_own or foreign.isdisjoint({"name", "model", "rounds"}))


def _check_experiment(path: Path, overrides: tuple[str, ...], environment: Settings) -> int:
    from quorate.orchestrator.api.checks import check_experiment  # noqa: PLC0415
    from quorate.orchestrator.experiment.defaults import with_defaults  # noqa: PLC0415
    from quorate.orchestrator.experiment.loader import read_experiment  # noqa: PLC0415
    from quorate.orchestrator.experiment.preflight import checked_plan  # noqa: PLC0415

    experiment, findings = read_experiment(path, overrides), Findings()
    plan = checked_plan(experiment, environment)
    click.echo(yaml.safe_dump(with_defaults(plan), sort_keys=False, allow_unicode=True), nl=False)
    check_experiment(plan, environment, findings)
    if experiment.sites:
        _check_presence(experiment, findings)
    command = shlex.join(["quorate", "run", str(path), *(word for o in overrides for word in ("--set", o))])
    return findings.print_all(f"ready to run: {plain(command)}")


def _check_site(path: Path, environment: Settings) -> int:
    from quorate.orchestrator.api.checks import check_site  # noqa: PLC0415
    from quorate.workers.execution.site import read_site  # noqa: PLC0415

    findings = Findings()
    check_site(read_site(path), environment, findings)
    if credentials := _check_connection(path, environment, findings):
        return findings.print_all(f"ready to work as {credentials.site}: quorate join")
    return findings.print_all(f"ready to join: quorate worker --site NAME --data {plain(shlex.quote(str(path)))}")


def _check_presence(experiment: Experiment, findings: Findings) -> None:
    """Note which of the sites are online, if this is the coordinator of sites with keys."""
    from quorate.infra.access.key_folder import KeyFolder  # noqa: PLC0415
    from quorate.infra.sites.status import site_statuses  # noqa: PLC0415
    from quorate.orchestrator.cli.keys import keyed_settings  # noqa: PLC0415

    if (environment := keyed_settings()) is None:
        return
    known = {s.name: s for s in site_statuses(environment, KeyFolder(Path(environment.keys)).sites())}
    sites = sorted(name for name, status in known.items() if status.role == "site")
    for name in sorted(set(experiment.sites or ()) - set(sites)):
        hint = f"the sites are {', '.join(sites) or 'none'}; `quorate site invite {name}` adds it"
        findings.problems.append(ConfigError(f"there is no site {name}", hint=hint))
    holder = [environment.key_holder.removeprefix("site:")] if experiment.secure_aggregation else []
    for status in (known[name] for name in (*(experiment.sites or ()), *holder) if name in known):
        if status.state == "online":
            findings.add_fact(", ".join(filter(None, (f"{status.name} is online", status.version, status.device))))
            if not status.version and experiment.defaults != "0.3":
                findings.warnings.append(f'{status.name} runs a release before 0.6; one of 0.3 needs `defaults: "0.3"`')
        elif absence := {"offline": "is offline", "invited": "has not joined yet"}.get(status.state):
            findings.warnings.append(f"{status.name} {absence}")


def _check_connection(path: Path, environment: Settings, findings: Findings) -> Invitation | None:
    """Connect as the worker would, if the site has joined or its settings are loaded. Returns its credentials."""
    from quorate.infra.sites import joining  # noqa: PLC0415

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
