"""Invites the sites of a stack with one container per owner, starts one, and gives them all their model."""

import os
import time
from collections.abc import Sequence
from pathlib import Path
from typing import NoReturn

import click

from quorate.cli.compose import proposal
from quorate.cli.keys import folder_and_users, operator_settings
from quorate.cli.site_choices import units_at
from quorate.infra import logs, settings
from quorate.infra.disk.file_status import exists
from quorate.infra.disk.files import write_whole
from quorate.infra.formats.yaml_edits import YamlText
from quorate.schemas.experiment import LookAlikeAnswer
from quorate.schemas.policy import Level
from quorate.workers.governance.site_edits import save, with_answer, with_classes
from quorate.workers.governance.site_file import SITE_FILE

INVITATION = "site.invitation"
POLL_S = 0.5
READ_AS = Path(".read-as")
"""In a site's folder: the host's folder and the options for which its site.yaml was written."""


def invite(sites: Sequence[str], folders: Path) -> None:
    """Invite the new sites, and put each open invitation into the folder that only its site mounts."""
    environment, (keys, users) = operator_settings(), folder_and_users()
    for site in sites:
        if site not in keys.sites():
            keys.invite(site, "site", environment.bus, environment.state)
    users.update(keys.sites())
    for site in sites:
        if exists(invitation := keys.invitation_of(site)):
            write_whole(folders / site / INVITATION, invitation.read_bytes())


def join(
    invitation: Path, images: Path, host_folder: str, options: str, level: Level | None = None,
    *, answer: LookAlikeAnswer | None = None,
) -> NoReturn:  # fmt: skip
    """Become `quorate join` when invited. Another folder or other options replace the `data` of site.yaml."""
    read_as = f"{host_folder}\n{options}".encode()
    proposal.require_readable(images, host_folder)
    if not (exists(SITE_FILE) and exists(READ_AS) and READ_AS.read_bytes() == read_as):
        if exists(SITE_FILE):
            YamlText.read(SITE_FILE).main_keys()  # raises for broken YAML, or the site would start without its policy
        proposal.init(str(images), "--site", *proposal.words_of(options))
        write_whole(READ_AS, read_as)
    if answer:
        save(SITE_FILE, with_answer(YamlText.read(SITE_FILE), answer))
    _list_classes()
    while not exists(invitation):
        time.sleep(POLL_S)
    if settings.read().log not in ("debug", "info"):  # problems go to stderr
        os.dup2(os.open("join.log", os.O_WRONLY | os.O_CREAT | os.O_TRUNC, 0o600), 1)
    os.execvp("quorate", ["quorate", "join", str(invitation), *([f"--protection={level}"] if level else [])])


def _list_classes() -> None:
    """The user has all owners' folders, and was shown their classes. A site asks before it names a new one."""
    if (units := units_at(SITE_FILE)) and not units.question and (names := units.proposed_classes()):
        save(SITE_FILE, with_classes(YamlText.read(SITE_FILE), names))


def share_model(experiment: Path) -> None:
    """Download the experiment's backbone once, into the folder of weights that all sites read."""
    from quorate.models import _local_copies, open_clip  # noqa: PLC0415
    from quorate.orchestrator.experiment.loader import read_experiment  # noqa: PLC0415

    logs.setup("error")
    params, root = read_experiment(experiment).model.backbone.params, settings.read().weights
    is_tag = "model" in params and params.get("pretrained")
    name = str(params.get("repo") or ("{model}:{pretrained}".format_map(params) if is_tag else ""))
    model = name.partition("@")[0]
    if name and not exists(_local_copies.folder_of(root, model)):  # sites download another revision themselves
        click.echo(f"downloading {model}, once for all sites")
        _local_copies.write(root, model, *open_clip._published_files(name))
