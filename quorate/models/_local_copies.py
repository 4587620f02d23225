"""Copies of published weights, for machines without internet. `quorate weights` writes them into QUORATE_WEIGHTS.

A copy is a folder of plain files, so it survives any way of carrying it. It has the fingerprint of the original.

`quorate check` and the first `quorate join` compare the hashes in copy.json. A run checks only the sizes, because
changed weights give another fingerprint anyway. A running worker finds a new copy in its next run.
"""

import hashlib
import re
import shutil
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Annotated

from pydantic import Field, ValidationError

from quorate.infra.disk.file_status import is_dir
from quorate.infra.disk.files import open_regular, read_whole, whole_folder
from quorate.schemas.advice import Command
from quorate.schemas.base import Frozen
from quorate.schemas.errors import ConfigError

RECORD = "copy.json"
LARGEST = 2**20


class File(Frozen):
    """A file of a copy, as it was written."""

    size: int
    sha256: str


class Record(Frozen, extra="ignore"):
    """model: OWNER/NAME on the hub, or MODEL:TAG of open_clip. revisions: the names of this one, its commit first."""

    model: str
    revisions: tuple[str, ...] = ()
    files: dict[Annotated[str, Field(pattern=r"^\w[\w.-]*$")], File] = Field(min_length=1)


@dataclass(frozen=True)
class Copy:
    """A copy on this disk."""

    folder: Path
    record: Record

    @classmethod
    def read(cls, folder: Path) -> "Copy":
        """Raises ConfigError."""
        try:
            return cls(folder, Record.model_validate_json(read_whole(folder / RECORD, LARGEST)))
        except OSError, ValidationError:
            raise _damaged(folder, RECORD) from None

    @property
    def name(self) -> str:
        """The model, with the start of its commit."""
        return "@".join([self.record.model, *(commit[:12] for commit in self.record.revisions[:1])])

    @property
    def size(self) -> int:
        """Bytes of all its files."""
        return sum(file.size for file in self.record.files.values())

    def has_revision(self, revision: str) -> bool:
        """Whether this is one of its revisions, or the start of its commit, as `name` shows it."""
        is_short_commit = re.fullmatch(r"[0-9a-f]{7,}", revision)
        return any(own == revision or (is_short_commit and own.startswith(revision)) for own in self.record.revisions)

    def check(self, *, contents: bool) -> None:
        """Raise ConfigError if a file is missing or has another size. contents: also compare the hashes."""
        for name, expected in self.record.files.items():
            path = self.folder / name
            try:
                is_whole = path.stat().st_size == expected.size and (not contents or _described(path) == expected)
            except OSError:
                is_whole = False
            if not is_whole:
                raise _damaged(self.folder, name)


def folder_of(root: Path, model: str) -> Path:
    """Where the copy of a model belongs. The name comes from an experiment, and must not lead out of the root."""
    return root.absolute() / re.sub(r"[^\w.-]|^\.", "--", model)[:200]


def find(root: Path, name: str) -> Copy | None:
    """The copy of `MODEL` or `MODEL@REVISION`, if there is one. Raises ConfigError if it is damaged."""
    model, _, revision = name.partition("@")
    if not is_dir(folder := folder_of(root, model)):
        return None
    copy = Copy.read(folder)
    if copy.record.model != model or (revision and not copy.has_revision(revision)):
        return None
    copy.check(contents=False)
    return copy


def folders_in(root: Path) -> Iterator[Path]:
    """The folders of all copies below a root."""
    return (record.parent for record in sorted(root.glob(f"[!.]*/{RECORD}")))


def write(root: Path, model: str, revisions: Sequence[str], files: Sequence[Path]) -> Copy:
    """Copy the files of a model, all or none. Raises OSError."""
    folder = folder_of(root, model)
    with whole_folder(folder) as new:
        described = {file.name: _described(Path(shutil.copyfile(file, new / file.name))) for file in files}
        record = Record(model=model, revisions=tuple(revisions), files=described)
        (new / RECORD).write_text(record.model_dump_json(indent=2) + "\n", encoding="utf-8")
    return Copy(folder, record)


def _described(path: Path) -> File:
    with open_regular(path) as file:
        return File(size=path.stat().st_size, sha256=hashlib.file_digest(file, "sha256").hexdigest())  # type: ignore[call-overload]


def _damaged(folder: Path, name: str) -> ConfigError:
    hint = "delete the folder, and copy it again or write it with " + Command("weights").quoted
    return ConfigError(f"the copy of the weights in {folder} is damaged: {name} is missing or has changed", hint=hint)
