"""`quorate site`: invites, adds, lists and removes sites, each with its keys and its Redis user."""

import json
from contextlib import suppress
from dataclasses import asdict

import click

from quorate.cli.actions import coordinator_actions, print_actions
from quorate.cli.gateway import certificate_state, print_warnings
from quorate.cli.keys import folder_and_users, key_folder, operator_settings
from quorate.cli.options import JSON, SiteName
from quorate.cli.site_removal import OpenRun, stored_runs, submitted_runs
from quorate.infra.access.keyring import Role
from quorate.infra.access.permissions import acl_line, user_name
from quorate.infra.network.redis_urls import database, redis_url, sentinels_of, without_login
from quorate.infra.sites._classes import announced_terms
from quorate.infra.sites.address import public_address
from quorate.infra.sites.invitation import join_command
from quorate.infra.sites.status import site_statuses
from quorate.infra.state_store.redis_sentinel import primary_of
from quorate.infra.terminal.formatting import echo, one_line, print_lines, stdout, table
from quorate.orchestrator.monitoring.actions import CHOOSE, Action, actions
from quorate.orchestrator.service.spool import Spool
from quorate.reports.run_catalog import RunCatalog
from quorate.schemas.advice import Command, Flag, advise
from quorate.schemas.errors import ConfigError, SettingsError, StoreError
from quorate.schemas.site_terms import remarks
from quorate.status import site_rows

NAME = click.argument("name", type=SiteName())


@click.group()
def site() -> None:
    """Invite, list and remove sites. Each has its own keys and its own Redis user."""


@site.command()
@NAME
@click.option("--key-holder", is_flag=True, help="Invite the key holder, for QUORATE_KEY_HOLDER=site:NAME.")
def invite(name: str, key_holder: bool) -> None:
    """Write the one file with which a site joins. It replaces an invitation that the site has not used."""
    settings = operator_settings()
    folder, users = folder_and_users()
    known = folder.sites().get(name)
    role: Role = "key-holder" if key_holder else (known and known.invited_as) or "site"
    folder.invite(name, role, settings.bus, settings.state)
    users.update(folder.sites())
    click.echo(f"wrote {folder.invitation_of(name)}\nGive it to the owner of {name} and to nobody else. They run:")
    echo(f"  {join_command(name, role)}")
    if len(folder.sites()[name].generations) > 1:
        click.echo(f"{name} has joined before, and that key stays valid. If its owner did not join, run at once:")
        echo("  " + Command("keys retire", name))
    if role == "key-holder" and any(terms.is_enrolled for terms in announced_terms(settings, folder.sites()).values()):
        click.echo("If it joins in a new folder, it has a new key. It must then enrol every site again.")


@site.command()
@NAME
@click.option("--redis", metavar="URL", help="Redis as the site sees it, if that differs: rediss://HOST:PORT.")
def add(name: str, redis: str | None) -> None:
    """Write a site's settings as a file for the shell: for a site that connects through SSH or your own TLS."""
    settings = operator_settings()
    bus, state = (_at(redis, url) if redis else url for url in (settings.bus, settings.state))
    folder, users = folder_and_users()
    if (public := public_address(folder.path)) and not redis:
        bus, state = public.redis_url(bus), public.redis_url(state)
    _require_open_sentinels(bus, state)
    folder.add(name, bus, state)
    users.update(folder.sites())
    click.echo(f"wrote {folder.file_of(name)}\nGive it to the owner of {name} and to nobody else. On their machine:")
    echo(f"  . ./{name}.env && " + Command("worker", Flag("site", name), Flag("data", "site.yaml")))
    if public and public.ca and not redis:
        click.echo(f"They also need {folder.path / 'gateway/ca.pem'} in QUORATE_CA_FILE.")


@site.command()
@NAME
def remove(name: str) -> None:
    """Delete the keys and the Redis user of a site. Runs that need it end; others go on.

    Such a run ends as with `quorate finish`, or fails if it has no model yet. So does a masked run whose key holder you
    remove. To replace only the key of a site, use `quorate site invite` and `quorate keys retire` instead.

    Its waiting tasks are deleted and its connections are closed. Its `quorate join` stops within a minute, or
    within ten if it has just had an outage.
    """
    folder, users = folder_and_users()
    known = folder.sites().get(name)
    submitted = list(submitted_runs(Spool()))  # before they react
    is_gone = known is not None and users.delete(name)  # first, so that it can be repeated if Redis is down
    folder.remove(name)
    if not is_gone:
        hint = f"run ACL DELUSER {user_name(name)} as an administrator of Redis"
        raise StoreError(f"the keys of {name} are deleted, but its Redis user still works", hint=hint)
    click.echo(f"removed site {name}")
    if known and known.invited_as == "key-holder":
        if operator_settings().key_holder == f"site:{name}":
            _print_runs(name, submitted, is_key_holder=True)
        return
    _print_runs(name, submitted, is_key_holder=False)


def _print_runs(site: str, submitted: list[OpenRun], *, is_key_holder: bool) -> None:
    """Say what becomes of each open run in which a removed site has a part."""
    runs = {run.name: run for run in (*stored_runs(operator_settings()), *submitted)}
    for name, run in sorted(runs.items()):
        if line := run.after_removal(site, is_key_holder=is_key_holder):
            echo(f"{line}: " + Command("watch" if run in submitted else "report", name))


@site.command("list")
@JSON
def list_sites(as_json: bool = False) -> None:
    """List the sites: whether they are online, their version and device, and the tasks that wait for them.

    It also says who has to act, when the gateway's certificate ends, and which sites need a new invitation.
    """
    folder, catalog = key_folder(), RunCatalog(operator_settings())
    runs = site_rows.newest_runs(catalog)
    statuses = site_rows.with_models(site_statuses(catalog.settings, folder.sites()), catalog, runs)
    waits = {run.run: run.waiting for run in runs if run.waiting}
    if as_json:
        click.echo(json.dumps([asdict(status) for status in statuses], indent=2))
    elif statuses:
        stdout().print(table((*site_rows.HEAD, "model"), map(site_rows.cells_with_model, statuses), left=5))
        for run in runs:
            if run.holdup:
                print_lines(stdout(), f"{run.run}: {one_line(run.holdup, 600)}", wrap=True)
        for remark in remarks(announced_terms(operator_settings(), folder.sites())):
            echo(remark)
    else:
        echo(advise("no sites: `{}` or `{}` adds one", Command("site invite", "NAME"), Command("site add", "NAME")))
    undecided = [status.name for status in statuses if status.state == "waiting"]
    troubles = {name: waiting.troubles for name, waiting in waits.items()}
    to_do = coordinator_actions() + actions(troubles, undecided=undecided)
    awaited = {action.who for action in to_do if action.kind == "absence"}
    to_do += [Action("approval", name, CHOOSE) for name in undecided if name not in awaited]
    print_actions(to_do, as_json=as_json)
    if not as_json and (state := certificate_state(folder.path)):
        echo(f"\nthe certificate {state}")
    print_warnings(folder.path)


@site.command()
def acl() -> None:
    """Print the users of all sites as lines for an ACL file or redis.conf. Passwords are hashed.

    If your Redis forbids `ACL` and `CLIENT KILL`, put these lines into its configuration after each change.
    """
    for name, member in key_folder().sites().items():
        click.echo(acl_line(name, member))


def _require_open_sentinels(*urls: str) -> None:
    """A site must not get the password of Sentinel, with which it could move the primary. Raises ConfigError."""
    for sentinels in filter(None, (sentinels_of(without_login(url)) for url in urls)):
        try:
            primary_of(sentinels).check("QUORATE_STATE")
        except SettingsError:
            hint = advise(
                "start `{}` first, or give --redis an address that always leads to the primary", Command("gateway")
            )
            raise ConfigError("a site cannot ask a Sentinel that needs a password or your own CA", hint=hint) from None


def _at(address: str, url: str) -> str:
    """The database of a URL at another address. Raises ConfigError."""
    with suppress(ValueError):
        if address.startswith("redis") and not {"@", "?"} & set(address):
            return redis_url(f"{address.rstrip('/')}/{database(url)}")
    raise ConfigError("--redis looks like redis://HOST:PORT or rediss://HOST:PORT, without a user or a database")
