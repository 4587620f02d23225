"""`quorate cache`: shows what is under QUORATE_CACHE, and deletes features by age and size. Never imports torch.

All of it can be computed again. A file of features is emptied but not removed, because a worker may have it open.
"""

import time
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

import click
from pydantic import Field
from rich.table import Table

from quorate.cli.options import JSON
from quorate.data.feature_cache.claims import CLAIMS
from quorate.data.feature_cache.sqlite_store import SqliteStore
from quorate.infra import settings
from quorate.infra.disk.file_status import exists, is_dir, is_file
from quorate.infra.terminal import formatting
from quorate.schemas.base import Frozen, canonical, digest
from quorate.schemas.errors import ConfigError, StoreError

THUMBNAILS = "thumbnails.sqlite"
"""As in `data.thumbnails`, which takes long to import."""

VARIANTS = ("bf16", "int8")
"""Of images. `BackboneCache` derives the name of their file from that of the backbone's."""


class Kept(Frozen):
    """Features of one backbone. images, texts: how many; None if damaged. used: Unix time of the last run.

    variant: `bf16` or `int8` for the images that `precision: auto` or `precision: int8` has encoded so.
    """

    fingerprint: str
    images: int | None
    texts: int | None
    size_bytes: int
    used: float
    variant: str = Field(default="", exclude_if=lambda variant: not variant)


class Drawn(Frozen):
    """One drawn data set, by the name of its folder."""

    name: str
    size_bytes: int


class Cache(Frozen):
    """The whole cache. features: the most recently used first. thumbnails_bytes: of what copies are recognised by."""

    folder: Path
    size_bytes: int
    features: tuple[Kept, ...]
    drawn: tuple[Drawn, ...]
    thumbnails_bytes: int = Field(default=0, exclude_if=lambda size: not size)


@click.command()
@click.option("--prune", is_flag=True, help="Delete features by age, size or both.")
@click.option("--unused-days", type=click.FloatRange(0), help="With --prune: those not used for this long.")
@click.option("--keep-gb", type=click.FloatRange(0), help="With --prune: the longest unused, down to this size.")
@JSON
def cache(prune: bool, unused_days: float | None, keep_gb: float | None, as_json: bool) -> None:
    """Show what is kept under QUORATE_CACHE: features of images and texts, and drawn images.

    Only you can read the features, because they reveal much of the images. To share the cache between users, make
    its files group-writable.
    """
    if prune != (unused_days is not None or keep_gb is not None):
        raise ConfigError("use --prune together with --unused-days, --keep-gb or both")
    folder = settings.read().cache
    contents = read_cache(folder)
    if prune:
        oldest = None if unused_days is None else time.time() - 86_400 * unused_days
        for kept in to_delete(contents.features, oldest, None if keep_gb is None else keep_gb * 1e9):
            for path in _files(folder / "features" / f"{kept.fingerprint}.sqlite"):
                SqliteStore(path).clear()
        _prune_thumbnails(folder, oldest, None if keep_gb is None else keep_gb * 1e9)
        before, contents = contents, read_cache(folder)
        click.echo(f"freed {formatting.size(max(0, before.size_bytes - contents.size_bytes))}", err=True)
    if as_json:
        click.echo(contents.model_dump_json(indent=2))
        return
    console = formatting.stdout()
    if contents.size_bytes:
        console.print(_table(contents))
    formatting.print_lines(console, f"{folder}: {formatting.size(contents.size_bytes)}")


def to_delete(features: tuple[Kept, ...], oldest: float | None, most: float | None) -> Iterator[Kept]:
    """Of features, the most recently used first: those not used since `oldest`, and those beyond `most` bytes."""
    total = 0.0
    for kept in features:
        total += kept.size_bytes
        if (oldest is not None and kept.used < oldest) or (most is not None and total > most):
            total -= kept.size_bytes
            yield kept


def _prune_thumbnails(folder: Path, oldest: float | None, most: float | None) -> None:
    """Thumbnails take less time to compute than features, so they only get the space that features leave."""
    contents, path = read_cache(folder), folder / THUMBNAILS
    if contents.thumbnails_bytes:
        size = contents.thumbnails_bytes + sum(kept.size_bytes for kept in contents.features)
        if (oldest is not None and path.stat().st_mtime < oldest) or (most is not None and size > most):
            SqliteStore(path).clear()


def read_cache(folder: Path) -> Cache:
    """What is in a cache. Changes nothing."""
    paths = list((folder / "features").glob("*.sqlite"))
    variants = {digest(canonical([path.stem, name])): name for path in paths for name in VARIANTS}
    stores = [_kept(path, variants.get(path.stem, "")) for path in paths]
    features = sorted((k for k in stores if k.images != 0 or k.texts != 0), key=lambda k: k.used, reverse=True)
    sets = [p for p in folder.glob("*/*") if is_dir(p) and not p.name.startswith(".")]
    drawn = tuple(Drawn(name=f"{p.parent.name}/{p.name}", size_bytes=_size(p)) for p in sorted(sets))
    thumbnails = _thumbnails_size(folder / THUMBNAILS)
    size = sum(k.size_bytes for k in features) + sum(d.size_bytes for d in drawn) + thumbnails
    return Cache(folder=folder, size_bytes=size, features=tuple(features), drawn=drawn, thumbnails_bytes=thumbnails)


def _thumbnails_size(path: Path) -> int:
    """0 if the file is missing or was emptied."""
    with suppress(StoreError):
        if not SqliteStore(path).count_by_kind():
            return 0
    return path.stat().st_size if exists(path) else 0


def _kept(path: Path, variant: str) -> Kept:
    used = path.stat().st_mtime  # before the file is opened, which may change it
    images: int | None = None
    texts: int | None = None
    with suppress(StoreError):
        counts = SqliteStore(path).count_by_kind()
        images, texts = counts.get("image", 0), counts.get("text", 0)
    size = sum(p.stat().st_size for p in _files(path))
    return Kept(fingerprint=path.stem, images=images, texts=texts, size_bytes=size, used=used, variant=variant)


def _files(path: Path) -> list[Path]:
    """The file of a backbone's features, and the file of the claims on those being computed, if there is one."""
    claims = path.with_suffix(CLAIMS)
    return [path, claims] if exists(claims) else [path]


def _size(folder: Path) -> int:
    return sum(p.stat().st_size for p in folder.rglob("*") if is_file(p))


def _table(contents: Cache) -> Table:
    rows = []
    for k in contents.features:
        counts = ("damaged", "") if k.images is None else (f"{k.images:,}", f"{k.texts:,}")
        name = f"features {k.fingerprint[:12]}" + (f" ({k.variant})" if k.variant else "")
        rows.append((name, *counts, formatting.size(k.size_bytes), formatting.ago(k.used)))
    rows += [(f"drawn {d.name}", "", "", formatting.size(d.size_bytes), "") for d in contents.drawn]
    if contents.thumbnails_bytes:
        rows.append(("thumbnails", "", "", formatting.size(contents.thumbnails_bytes), ""))
    return formatting.table(("kept", "images", "texts", "size", "used"), rows)
