"""`quorate join`: a site, or a key holder, accepts its invitation and starts to work."""

import contextlib
import os
import sys
import time
from functools import partial
from pathlib import Path

import click

from quorate.api.findings import Findings
from quorate.cli.options import FILE, LOOK_ALIKE_ANSWER, PROTECTION
from quorate.cli.owner_terminal import KeyHolderTeller, SiteTeller, choose_log_level
from quorate.cli.site_choices import SiteChoices
from quorate.infra import logs, settings
from quorate.infra.access.worker_stores import SiteState
from quorate.infra.clock import poll
from quorate.infra.disk.file_status import exists
from quorate.infra.disk.files import write_whole
from quorate.infra.local.local_servers import refuse_windows
from quorate.infra.network import proxy
from quorate.infra.sites import joining
from quorate.infra.sites._membership import while_member
from quorate.infra.sites.calls import serve_calls
from quorate.infra.sites.events import HEARTBEAT_S, EventWriter
from quorate.infra.sites.invitation import Invitation, join_command, read_invitation
from quorate.infra.state_store.state import claim_name
from quorate.infra.terminal.formatting import echo, print_note, print_warning
from quorate.reports.screen import Step
from quorate.schemas.advice import Command, Flag, advise, has_flag
from quorate.schemas.disk_faults import DiskFault
from quorate.schemas.errors import BusError, ConfigError, DataError, StoreUnavailable
from quorate.schemas.experiment import LookAlikeAnswer
from quorate.schemas.policy import Level, Policy
from quorate.workers import celery_worker
from quorate.workers.governance.disk_check import disk_fault
from quorate.workers.governance.last_start import LastStart
from quorate.workers.governance.site_edits import policy_entry
from quorate.workers.governance.site_file import SITE_FILE, read_site_file
from quorate.workers.site_start import SiteStart

RETRY_S = 2.0
CLAIM_S = 5 * HEARTBEAT_S
_LIMITS = f"`policy` in {SITE_FILE} limits what runs may ask"


@click.command()
@click.argument("invitation", type=FILE, required=False)
@click.argument("images", type=FILE, required=False)
@PROTECTION
@click.option(
    "--look-alikes",
    type=LOOK_ALIKE_ANSWER,
    help="If pictures look like copies: adopt the groups found, or confirm that they differ. It goes into site.yaml.",
)
@click.option("--yes", is_flag=True, help="Ask nothing, and confirm the classes found, unless site.yaml lists some.")
@click.option("--health", is_flag=True, help="Start nothing; exit with 0 if this site is online and can work.")
@click.option("-v", "--verbose", is_flag=True, help="Show the whole log, and at the first start all findings.")
def join(
    invitation: Path | None, images: Path | None, *, protection: Level | None, look_alikes: LookAlikeAnswer | None,
    yes: bool, health: bool, verbose: bool,
) -> None:  # fmt: skip
    """Join a federation with an INVITATION and a folder or table of IMAGES, and work until Ctrl-C.

    It checks the connection and the images, and writes site.yaml unless there is one. In a terminal, it first asks for
    the site's protection, and whether the names of its classes may leave. The current folder then holds the site's
    credentials, ledger and models. Later, `quorate join` alone starts the site again. Each start shows the policy. A
    site that protects less than at its last start, or has lost its ledger, waits until you confirm that.

    At the level `noise`, a site does not start while pictures look like copies and name no group, or while patients
    share one. It asks about that once, and --yes is no answer.

    It prints a line when a run begins, needs approval, pauses or ends. A terminal shows only the warnings and errors of
    the log, unless you add --verbose or set QUORATE_LOG. A file or a pipe gets the whole log, as JSON.
    """
    refuse_windows("a site")
    proxy.use(settings.read().proxy)
    if health:
        sys.exit(_print_health(_joined()))
    has_joined = joining.stored_credentials() is not None
    choices = SiteChoices(SITE_FILE, protection, is_sure=yes, answer=look_alikes)
    credentials = _credentials(invitation, images, choices, verbose=verbose) if invitation else _joined()
    _check_role(credentials, choices)
    start = SiteStart(credentials.site, SITE_FILE)
    if credentials.role == "site":
        record = LastStart(credentials.site, SITE_FILE.parent, settings.read().cache)
        choices.settle(is_open=has_joined and record.lacks_choice(read_site_file(SITE_FILE)))
        start.show(with_policy=has_joined)  # the first screen has it
    _wait_for_coordinator(credentials)
    os.environ.update(credentials.environment())
    choose_log_level(verbose=verbose)
    click.echo(f"{credentials.site} is connected to {credentials.address} with TLS. Ctrl-C stops it.")
    with while_member(credentials):
        while True:
            try:
                return _work(credentials, start)
            except (StoreUnavailable, BusError) as e:
                print_note(f"{e.message}; starting again")
            time.sleep(RETRY_S)
            _wait_for_coordinator(credentials)


def _work(credentials: Invitation, start: SiteStart) -> None:
    """Raises StoreUnavailable and BusError only while it starts. Later it waits by itself."""
    if credentials.role == "key-holder":
        return _hold_keys(credentials)
    sys.exit(start.work(celery_worker.main, SiteTeller(SITE_FILE)))


def _joined() -> Invitation:
    if (credentials := joining.stored_credentials()) is None:
        raise ConfigError("no site has joined in this folder", hint="run " + Command("join", "INVITATION", "IMAGES"))
    return credentials


def _check_role(invitation: Invitation, choices: SiteChoices) -> None:
    if (choices.level or choices.answer) and invitation.role == "key-holder":
        flag = Flag("protection" if choices.level else "look-alikes")
        raise ConfigError("a key holder has no images to protect", hint="leave out " + flag)


def _credentials(file: Path, images: Path | None, choices: SiteChoices, *, verbose: bool) -> Invitation:
    """A service names its invitation at every start, even if that was deleted or replaced after the site had joined."""
    earlier = joining.stored_credentials()
    if earlier and not exists(file):
        print_warning(f"there is no file {file}, so {earlier.site} keeps its credentials")
        return earlier
    try:
        return _accept(read_invitation(file), images, choices, verbose=verbose)
    except joining.KeyRefused:
        if earlier is None:
            raise
        print_warning(f"{file} was used or withdrawn, so {earlier.site} keeps its credentials")
        return earlier


def _accept(invitation: Invitation, images: Path | None, choices: SiteChoices, *, verbose: bool) -> Invitation:
    """The site's own credentials. An invitation is used up only after all checks have passed."""
    if (earlier := joining.stored_credentials()) and earlier.site != invitation.site:
        raise ConfigError(f"this folder belongs to {earlier.site}", hint=f"use another folder for {invitation.site}")
    if images and invitation.role == "key-holder":
        raise ConfigError("a key holder has no images", hint=f"run {join_command(invitation.site, invitation.role)}")
    _check_role(invitation, choices)
    if images and exists(SITE_FILE):
        _check_same_images(images)
    if own := joining.own_credentials(invitation):
        return own
    joining.check_connection(invitation)
    if invitation.role == "site":
        _check_data(invitation, images, choices, verbose=verbose)
    return joining.accept(invitation)


def _check_same_images(images: Path) -> None:
    from quorate.workers.execution.site import read_site  # noqa: PLC0415

    paths = [Path(value) for value in read_site(SITE_FILE).data.params.values() if isinstance(value, str | Path)]
    if not any(path.is_absolute() and path.resolve().is_relative_to(images.resolve()) for path in paths):
        hint = f"leave out {images}, or replace its `data`: " + Command("init", Flag("site"), Flag("force"), images)
        raise ConfigError(f"{SITE_FILE} exists, and names other images than {images}", hint=hint)


def _check_data(invitation: Invitation, images: Path | None, choices: SiteChoices, *, verbose: bool) -> None:
    """Print what the site has and what would leave it. Exits if the data have problems."""
    if not (images or exists(SITE_FILE)):
        raise ConfigError("a new site needs its images", hint=f"run {join_command(invitation.site, 'site')}")
    from quorate.api.checks import check_site  # noqa: PLC0415
    from quorate.workers.execution.site import read_site  # noqa: PLC0415

    logs.setup("error")
    findings = Findings(holds_facts=not verbose)
    if images and not exists(SITE_FILE, follow_symlinks=False):  # a broken link may have led to a policy
        _write_site_file(images, findings)
    choices.settle(is_open=joining.stored_credentials() is None)
    check_site(read_site(SITE_FILE), settings.read(), findings)
    findings.warnings = list(dict.fromkeys(findings.warnings))  # the check repeats some of the reading's
    if status := findings.print_all(f"the images are in order; {_LIMITS}") if verbose else _print_screen(findings):
        sys.exit(status)


def _print_screen(findings: Findings) -> int:
    check = Command("check", SITE_FILE)
    findings.summary.append(f"{_LIMITS}; restart after a change.")
    return findings.print_short(str(SITE_FILE), [Step("see all that can leave", f"{check} --verbose")], check)


def _write_site_file(images: Path, findings: Findings) -> None:
    from quorate.api.confirmation_page import page_beside, write_confirmation  # noqa: PLC0415
    from quorate.discovery.show.new_experiment import propose_site, run_name  # noqa: PLC0415

    try:
        proposal = propose_site(images, _path_in_site_file(images), settings.read().cache)
    except (DataError, ConfigError) as e:
        if has_flag(e.hint):  # these are options of init
            e.hint += advise("; give that to `{}`, and then join again", Command("init", Flag("site")))
        raise
    page = page_beside(SITE_FILE)
    if proposal.confirmation:
        write_confirmation(proposal.confirmation, run_name(images), page)
    write_whole(SITE_FILE, (proposal.text + policy_entry(Policy().level)).encode())
    echo(
        advise(
            "wrote {}; look at {}, and correct it with `{}`",
            SITE_FILE,
            page,
            Command("init", Flag("site"), Flag("force"), Flag("role")),
        )
    )
    for line in proposal.found:
        if line.startswith("warning: "):
            findings.warnings.append(warning := line.removeprefix("warning: "))
            if "--role" in warning:  # it is about a guess, which no later check repeats
                findings.urgent.add(warning)
        else:
            findings.add_fact(line)


def _path_in_site_file(images: Path) -> str:
    """Relative only inside the site's folder, because that may move without the images elsewhere."""
    here, whole = Path.cwd().resolve(), Path(os.path.abspath(images))
    path = whole if whole.resolve() == images.resolve() else images.resolve()  # `..` after a link leads elsewhere
    inside = (own.relative_to(here) for own in (path, path.resolve()) if own.is_relative_to(here))
    return str(next(inside, path))


def _wait_for_coordinator(credentials: Invitation) -> None:
    """A site that has joined may start before its network, or while its coordinator is away or cannot work."""
    has_said = False
    while True:
        try:
            return joining.check_connection(credentials)
        except StoreUnavailable as e:
            if not has_said:
                print_note(f"{e.message}; waiting for it")
            has_said = True
            time.sleep(RETRY_S)


def _print_health(credentials: Invitation) -> int:
    if credentials.role == "site" and (fault := _disk_fault()):
        click.echo(f"{credentials.site} can send nothing, because {fault.words}: {fault.cure}")
        return 1
    joining.check_connection(credentials)
    if joining.is_hung(credentials):
        click.echo(f"a task hangs at {credentials.site}: restart the site")
        return 1
    is_online = joining.is_online(credentials)
    click.echo(f"{credentials.site} is {'online' if is_online else 'offline'} at {credentials.address}")
    return 0 if is_online else 1


def _disk_fault() -> DiskFault | None:
    """An owner may be editing site.yaml, which the worker has read at its start."""
    with contextlib.suppress(ConfigError):
        return disk_fault(read_site_file(SITE_FILE).private)
    return None


def _hold_keys(credentials: Invitation) -> None:
    from quorate.cli.key_holder import DEFAULT_FOLDER  # noqa: PLC0415
    from quorate.protection.key_holder import KeyHolder  # noqa: PLC0415
    from quorate.protection.key_holder_events import KeyHolderEvents  # noqa: PLC0415
    from quorate.workers.execution.heartbeat import repeating  # noqa: PLC0415

    environment, holder, name = settings.read(), KeyHolder(DEFAULT_FOLDER), credentials.site
    logs.setup(environment.log, json=environment.log_json)
    state = SiteState(environment.state_url, name)
    events = KeyHolderEvents(EventWriter(environment.state_url, name, holder.public_key()[:8], "key holder").send)
    claim = partial(state.acquire, claim_name(name), holder.public_key(), CLAIM_S)
    teller = KeyHolderTeller(state, name, partial(events.answer, holder))

    def show_presence() -> None:
        events.beat()
        claim()
        settings.touch_heartbeat()
        teller.look()

    # Two key holders with different keys would spoil each other's sums. The claim of a dead one expires.
    if not poll(claim, CLAIM_S + 1, every_s=0.5):
        raise ConfigError(f"another key holder with another key serves as {name}", hint="stop that one first")
    with repeating(show_presence, HEARTBEAT_S), contextlib.suppress(KeyboardInterrupt):
        serve_calls(environment, credentials.worker_key, teller.answer)
