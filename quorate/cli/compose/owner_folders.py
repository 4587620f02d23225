"""Finds the owners in a folder, and checks each one's images as its site will."""

import os
import tempfile
from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from quorate.cli.compose import proposal
from quorate.data.reading.part_names import part_named
from quorate.data.splitting.owner_names import safe_name
from quorate.discovery.decision import decide
from quorate.discovery.reading import Choices
from quorate.infra import settings
from quorate.infra.terminal.formatting import listed, path_text, print_note
from quorate.pixels.folder_walk import SYSTEM_FILES
from quorate.schemas.advice import joined
from quorate.schemas.errors import ConfigError, DataError
from quorate.schemas.names import unknown_names
from quorate.workers.governance.site_file import read_site_file

LONGEST_NAME = 40
"""With a prefix, the name of a site is also that of a service and a volume."""

_LAYOUT = "give each owner a folder, as in OWNER/CLASS/1.png; `docker compose up` alone simulates owners"


@dataclass(frozen=True)
class OwnerFolder:
    """site: the name of its site. folder: its own name. is_visible: else it is a link out of the mounted folder."""

    site: str
    folder: str
    is_visible: bool = True


def find_owners(data: Path, on_host: str) -> list[OwnerFolder]:
    """The owners in a folder. Raises DataError."""
    proposal.require_readable(data, on_host)
    if not os.path.isdir(data):
        raise DataError(f"{on_host} is not a folder", hint=_LAYOUT)
    owners = list(_folders(data, on_host))
    if not owners:
        raise DataError(f"{on_host} has no folders", hint=_LAYOUT)
    by_site: dict[str, OwnerFolder] = {}
    for owner in owners:
        if (other := by_site.setdefault(owner.site.lower(), owner)) != owner:
            message = f"the folders {other.folder!r} and {owner.folder!r} would both be the site {owner.site}"
            raise DataError(message, hint="rename the newer one")
    return owners


def _folders(data: Path, on_host: str) -> Iterator[OwnerFolder]:
    for path in sorted(data.iterdir()):
        shown = path_text(Path(on_host, path.name))
        is_visible = not path.is_symlink() or path.resolve().is_relative_to(data.resolve())
        if SYSTEM_FILES.fullmatch(path.name):
            continue
        if is_visible and not os.path.isdir(path):
            print_note(f"{shown} is no folder, so no site gets it")
            continue
        if is_visible and path.is_symlink():
            raise DataError(f"{shown} is a link to images of another owner", hint="remove the link")
        if not path.name.isprintable():
            raise DataError(f"the name of {shown} has characters that cannot be printed", hint="rename it")
        # A site `a.b` could be taken for an owner at the site `a`.
        yield OwnerFolder(safe_name(path.name.replace(".", "-"), LONGEST_NAME).rstrip("_-"), path.name, is_visible)


def refuse_other_folders(data: Path, on_host: str, owners: Sequence[OwnerFolder]) -> None:
    """Raise DataError if `quorate init` takes the folders for classes or for the parts of a split."""
    folders = [owner.folder for owner in owners]
    if all(map(part_named, folders)):
        raise DataError(f"{listed(folders)} in {on_host} are parts of a split, not owners", hint=_LAYOUT)
    classes: Sequence[str] = ()
    with suppress(DataError, ConfigError):  # each owner may have a layout of its own
        classes = decide(data, Choices(), settings.read().cache).trial.images.classes
    if classes and not unknown_names(classes, folders):
        raise DataError(f"{listed(folders)} in {on_host} are classes, not owners", hint=_LAYOUT)


def check_images(data: Path, on_host: str, owner: OwnerFolder, reading: Sequence[str]) -> list[str]:
    """The lines to print about an owner's images. reading: options of `quorate init`. Raises DataError, ConfigError."""
    if not owner.is_visible:
        return [f"a link out of {on_host}, so only its site can check the images"]
    folder, shown = data / owner.folder, str(Path(on_host, owner.folder))
    proposal.require_readable(folder, shown)
    try:
        with tempfile.TemporaryDirectory() as scratch:
            lines = proposal.init(str(folder), "--site", "--to", f"{scratch}/site.yaml", *reading).splitlines()
            classes = read_site_file(Path(scratch, "site.yaml")).classes
    except DataError as e:
        message, cure = e.message.replace(str(folder), shown), f"if it is no owner, move it out of {on_host}"
        raise DataError(f"owner {owner.folder}: {message}", hint=joined("; ", filter(None, (e.hint, cure)))) from None
    names = [f"these names of classes leave it: {listed(classes, len(classes))}"] if classes else []
    return [f"{lines[0]} in {shown}", *names, *(line for line in lines[1:] if line.startswith("warning"))]
