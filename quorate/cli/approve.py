"""`quorate approve`: the owner of a site reads experiments, and approves or refuses them. Never imports torch."""

import textwrap
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import TYPE_CHECKING

import click
import yaml

from quorate.cli.options import SITE, SiteName
from quorate.cli.site_choices import units_at
from quorate.infra import settings
from quorate.infra.disk.files import os_errors
from quorate.infra.plugins import about
from quorate.infra.terminal import formatting
from quorate.infra.terminal.formatting import ago, echo, listed, one_line, print_lines, print_warning
from quorate.schemas.advice import Command, Either, Flag
from quorate.schemas.disclosure import disclosures
from quorate.schemas.errors import ConfigError, DataError
from quorate.schemas.experiment import Experiment, SiteData
from quorate.schemas.policy import Policy
from quorate.schemas.privacy import unit_word
from quorate.schemas.site_records import ApprovalRequest, Question
from quorate.workers.governance import _exposure
from quorate.workers.governance.approvals import SHOWN, Approvals, experiment_hash, terms_of
from quorate.workers.governance.last_start import LastStart
from quorate.workers.governance.ledger import Ledger
from quorate.workers.governance.questions import Questions
from quorate.workers.governance.site_file import SITE_FILE, read_site_file
from quorate.workers.governance.summary import summary

if TYPE_CHECKING:
    from quorate.data.splitting.owners import Owners
    from quorate.workers.privacy.look_alike_question import SiteUnits


@click.command()
@click.argument("experiment", metavar="[RUN|HASH]", required=False)
@click.option("--yes", is_flag=True, help="Approve or refuse without asking.")
@click.option("--refuse", is_flag=True, help="Take no part. The coordinator is told, and stops waiting.")
@click.option("--revoke", is_flag=True, help="Take an approval or a refusal back.")
@click.option("--changes", metavar="SITE", type=SiteName(), help="Confirm that this site protects less than before.")
@SITE
def approve(
    experiment: str | None, *, yes: bool, revoke: bool, site: Path | None, refuse: bool, changes: str | None
) -> None:
    """List the experiments that wait for this site, or show that of RUN or HASH and approve or refuse it.

    Every experiment waits if site.yaml has `policy: {approve: true}`. Otherwise a run waits only if it would exceed the
    site's privacy budget or `policy.run_epsilon`, or needs its consent to masked sums. The worker needs no restart. A
    waiting run learns of your answer within 30 seconds. Use the HASH if several experiments have had the same run name.

    A refusal covers the experiment with and without `use_all_labels`, until you approve one of the two.

    A site waits for --changes if its ledger is lost or out of date, or if its policy is weaker than at its last start.
    """
    if refuse and revoke:
        raise ConfigError("--refuse cannot be combined with --revoke")
    if changes and (experiment or refuse or revoke):
        raise ConfigError("--changes is about the site, and not about an experiment", hint="combine it only with --yes")
    if changes:
        _confirm_changes(changes, site or SITE_FILE, is_sure=yes)
        return
    here = read_site_file(site)
    approvals = Approvals(here.private)
    if experiment is None:
        if yes or revoke or refuse:
            raise ConfigError("name the experiment by its run or its hash", hint=Command("approve") + " lists them")
        _print_list(here.private, is_required=here.policy.approve)
        return
    sha256, request = _find(approvals.requests(), experiment, here.private)
    if revoke:
        _revoke(here, sha256)
    elif refuse:
        _refuse(approvals, sha256)
    else:
        run = None if len(experiment) >= SHOWN and sha256.startswith(experiment) else experiment
        _ask(request, Questions(here.private).unanswered(sha256, run), site or SITE_FILE, is_sure=yes)


def _revoke(here: SiteData, sha256: str) -> None:
    approvals = Approvals(here.private)
    approvals.revoke(sha256)
    Questions(here.private).revoke(sha256)
    click.echo(f"experiment {sha256[:SHOWN]} is not approved any more, nor refused")
    if not (here.policy.approve or Questions(here.private).unanswered(sha256)):
        click.echo("this site asks for no approval, so it works for the experiment; to stop that, use --refuse")


def _ask(request: ApprovalRequest, questions: Sequence[Question], site: Path, *, is_sure: bool) -> None:
    here = read_site_file(site)
    sha256 = experiment_hash(request.experiment)
    units = _units(site) if request.experiment.unit_privacy else None
    unit = _unit_of(request.experiment, here.policy, units)
    _print_summary(request, here, unit)
    _print_experiment(request, here.policy)
    _print_updates(request.experiment, site, here.policy, unit)
    if not is_sure:  # on a terminal, the details have pushed these lines out of sight
        click.echo()
        _print_summary(request, here, unit)
    if units:
        _warn_of_weak_units(request.experiment, units)
    for question in questions:
        print_lines(formatting.stdout(), formatting.plain(question.text), wrap=True)
    if not (is_sure or _is_confirmed(f"Approve experiment {sha256[:SHOWN]}?", "the experiment is not approved")):
        echo("nothing has changed; to say no, type: " + Command("approve", sha256[:SHOWN], Flag("refuse")))
        return
    approvals = Approvals(here.private)
    approvals.approve(sha256)
    for question in questions:
        Questions(here.private).grant(question)
    click.echo(f"approved {sha256[:SHOWN]}: the site works for it from the next task on")


def _refuse(approvals: Approvals, sha256: str) -> None:
    approvals.refuse(sha256)
    click.echo(f"refused {sha256[:SHOWN]}: the coordinator is told when its run next asks this site")


def _confirm_changes(name: str, file: Path, *, is_sure: bool) -> None:
    here = read_site_file(file)
    record = LastStart(name, file.parent, settings.read().cache)
    if not record.exists:
        raise ConfigError(f"no site {name} has started with {file}", hint="type the command that its log shows")
    if record.lacks_choice(here):
        raise ConfigError(f"{name} has no protection yet", hint=f"set policy.protection in {file}")
    if not (changes := record.weakenings(here)):
        click.echo(f"{name} protects no less than at its last start")
        return
    echo(formatting.plain("\n- ".join([f"{name} protects less than at its last start:", *changes])))
    if is_sure or _is_confirmed("Confirm that?", "the changes are not confirmed"):
        with os_errors(ConfigError, "cannot record the confirmation"):
            record.accept(here)
        click.echo(f"confirmed: if {name} is waiting, it starts now")
    else:
        click.echo("nothing has changed")


def _print_list(private: Path, *, is_required: bool) -> None:
    rows = [
        (sha256[:SHOWN], request.run, request.experiment.method.name,
         _state(private, sha256, request.experiment), ago(request.time.timestamp()))
        for sha256, request in Approvals(private).requests().items()
    ]  # fmt: skip
    if rows:
        formatting.stdout().print(formatting.table(("hash", "run", "method", "state", "asked"), rows, left=4, shrink=2))
    if any("waits" in row for row in rows):
        ways = Either(Command("approve", "RUN").quoted, Command("approve", "HASH").quoted)
        echo(ways + " shows an experiment, and asks you")
    elif is_required:
        click.echo("no experiment waits")
    else:
        click.echo("no experiment waits; to be asked for each one, set `policy: {approve: true}` in site.yaml")


def _state(private: Path, sha256: str, experiment: Experiment) -> str:
    approvals = Approvals(private)
    if approvals.is_refused(sha256):
        return "refused"
    if not approvals.covers(experiment) or Questions(private).unanswered(sha256):
        return "waits"
    is_partly = experiment.use_all_labels and not approvals.is_approved(sha256)
    return "approved without use_all_labels" if is_partly else "approved"


def _find(requests: Mapping[str, ApprovalRequest], name: str, private: Path) -> tuple[str, ApprovalRequest]:
    """The request whose hash begins like this, or else the one of this run. Raises ConfigError."""
    found = [sha256 for sha256 in requests if len(name) >= SHOWN and sha256.startswith(name)]
    if not found:  # a request names only the first run that has asked for it
        asked = {record.experiment for record in Ledger(private).records(lambda _: None) if record.run == name}
        found = [sha256 for sha256, request in requests.items() if request.run == name or sha256 in asked]
    if not found:
        hint = Command("approve") + " lists them"
        raise ConfigError(f"no experiment here has the hash or the run {name!r}", hint=hint)
    if len(found) > 1:
        hashes = listed([sha256[:SHOWN] for sha256 in found])
        raise ConfigError(f"{name!r} stands for several experiments", hint=f"name one by its hash: {hashes}")
    return found[0], requests[found[0]]


def _print_summary(request: ApprovalRequest, site: SiteData, unit: str) -> None:
    lines = (f"{heading + ':':<13}{one_line(text)}" for heading, text in summary(request, site, unit).items())
    print_lines(formatting.stdout(), "\n".join([*lines, ""]))


def _print_experiment(request: ApprovalRequest, policy: Policy) -> None:
    terms, console = terms_of(request.experiment), formatting.stdout()
    set_keys = {key: value for key, value in terms.items() if value not in (None, [])}
    print_lines(console, yaml.safe_dump(set_keys, sort_keys=False, allow_unicode=True, default_flow_style=None))
    experiment = request.experiment
    lines = [
        f"Run {request.run} plans {experiment.rounds.versions} versions with {', '.join(experiment.sites or ())}, and "
        f"a floor of {experiment.rounds.floor}. The coordinator may change that schedule without a new approval.",
        f"Updates are {'masked' if experiment.secure_aggregation else 'not masked'}. With your policy, "
        "this can leave the site:",
    ]
    if "split" in experiment.legacy:
        lines.insert(0, "As a stored run, it keeps a split that can put copies of one image on both sides.")
    print_lines(console, "\n".join(lines), wrap=True)
    for item in disclosures(terms, policy):
        echo(textwrap.fill(str(item), console.width, initial_indent="- ", subsequent_indent="  "))


def _print_updates(experiment: Experiment, site: Path, policy: Policy, unit: str) -> None:
    """What the updates of this method hold, and what they show."""
    name, console = experiment.method.name, formatting.stdout()
    sends = next((p.facts.get("sends") for p in about("quorate.learning.methods") if p.name == name), None)
    held = _exposure.of_updates(experiment, sends or "") or "The method does not say what they hold."
    print_lines(console, f"The updates of {name}. {held}", wrap=True)
    for line in _exposure_of(experiment, site, policy, unit):
        echo(textwrap.fill(line, console.width, initial_indent="- ", subsequent_indent="  "))


def _exposure_of(experiment: Experiment, site: Path, policy: Policy, unit: str) -> Iterator[str]:
    if privacy := experiment.privacy:
        shown = "this run adds to the earlier model" if experiment.start_from else "the model shows"
        yield f"privacy per {unit} with epsilon {privacy.epsilon:g} limits what {shown}"
        return
    if experiment.method_profile.sums_validation_images:
        yield from _exposure.of_captions(policy)
    elif experiment.method_profile.sends_sums:
        yield from _exposure.of_sums(_training_images(site, experiment.use_all_labels and policy.allows_folds))
        yield from _exposure.of_folds(policy) if experiment.use_all_labels else ()
    else:
        yield "this run has no differential privacy, so its updates can reveal something about the images"
        if experiment.use_all_labels and policy.allows_folds:
            yield "with use_all_labels, the updates come from the test images too"


def _unit_of(experiment: Experiment, policy: Policy, units: "SiteUnits | None") -> str:
    """The unit that a run has at this site, in words; empty if it has no privacy."""
    if experiment.privacy is None:
        return ""
    unit = "group" if (experiment.privacy.unit, policy.unit) == ("auto", "group") else experiment.privacy.unit
    return units.record.in_words(unit) if units else unit_word(unit)


def _warn_of_weak_units(experiment: Experiment, units: "SiteUnits") -> None:
    from quorate.workers.privacy.weak_units import Promise  # noqa: PLC0415

    promise = Promise.of(experiment)
    for warning in units.weak(promise).warnings(at_site=True) if promise else ():
        print_warning(warning)


def _units(site: Path) -> "SiteUnits | None":
    """None if the images cannot be read."""
    if (units := units_at(site)) is None:
        print_warning("the images cannot be counted; " + Command("check", site).quoted + " says why")
    return units


def _owners(site: Path) -> "Owners | None":
    """As a run would split their images now; None if these cannot be read."""
    from quorate.data.splitting.owners import read_owners  # noqa: PLC0415
    from quorate.workers.execution.site import read_site  # noqa: PLC0415

    try:
        return read_owners(read_site(site).data, seed=0, cache=settings.read().cache, site="site")
    except (ConfigError, DataError) as e:
        print_warning(f"the images cannot be counted: {e}")
        return None


def _training_images(site: Path, uses_all_labels: bool) -> list[int]:
    """Their number for each owner; none if the images cannot be read."""
    clients = owners.clients.values() if (owners := _owners(site)) else ()
    if uses_all_labels:  # a test split that the data give stays out
        return [len(owner.images) - owner.images.parts.count("test") for owner in clients]
    return [len(owner.parts.train) for owner in clients]


def _is_confirmed(question: str, otherwise: str) -> bool:
    try:
        return click.confirm(question)
    except click.Abort:
        click.echo()
        raise ConfigError(otherwise, hint="answer y, or add --yes") from None
