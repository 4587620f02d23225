"""The icons that ship with the package: who drew them, and that variants of one drawing stay together."""

import csv
import json
from collections import defaultdict
from pathlib import Path

import numpy as np
import pytest

from quorate import DataError
from quorate.data.datasets import icons
from quorate.data.splitting.owners import Owner
from quorate.data.train_test_split import grouped
from tests.support.product import Data, digest, read_owners

ROOT = Path(__file__).parents[2]


@pytest.fixture(scope="module")
def cache(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return tmp_path_factory.mktemp("cache")


def owners(cache: Path, seed: int = 0) -> dict[str, Owner]:
    return read_owners(Data(name="icons"), seed=seed, cache=cache).clients


def test_each_design_team_is_a_client_and_has_its_credits(cache: Path) -> None:
    clients = owners(cache)
    (table,) = cache.glob("icons/*/credits.csv")
    credits = list(csv.DictReader(table.read_text(encoding="utf-8").splitlines()))
    assert set(clients) == {line["team"] for line in credits}
    page = (ROOT / "CREDITS.md").read_text(encoding="utf-8")
    for line in credits:
        assert f"| {line['team']} | [{line['set']}]({line['url']}) | {line['author']} | {line['licence']} |" in page


@pytest.mark.parametrize("seed", range(3))
def test_variants_of_one_drawing_are_never_on_both_sides_of_a_split(cache: Path, seed: int) -> None:
    together = 0
    for owner in owners(cache, seed).values():
        parts = defaultdict(set)
        for part in ("train", "val", "test"):
            for index in getattr(owner.parts, part):
                parts[owner.images.groups[index]].add(part)
        together += len(owner.images) - len(parts)
        assert all(len(found) == 1 for found in parts.values())
        assert len(owner.parts.test) >= len(owner.images) / 10
    assert together > 200


@pytest.mark.parametrize(("groups", "sizes"), [(1, (1, 0, 0)), (2, (1, 0, 1)), (3, (1, 1, 1)), (10, (6, 2, 2))])
def test_groups_are_split_like_single_images(groups: int, sizes: tuple[int, int, int]) -> None:
    parts = grouped([str(group) for group in range(groups) for _ in range(3)], np.random.default_rng(0))
    assert (len(parts.train), len(parts.val), len(parts.test)) == tuple(3 * size for size in sizes)


def test_what_a_cleaner_or_a_crash_has_taken_is_written_again(tmp_path: Path) -> None:
    data = icons.Icons(icons.Icons.Params())
    whole = data.images(tmp_path)
    whole.paths[0].unlink()
    cut = whole.paths[1]
    cut.write_bytes(cut.read_bytes()[:100])
    whole.paths[2].with_name("my copy.png").write_bytes(b"")
    again = data.images(tmp_path)
    assert (again.paths, again.clients, again.groups) == (whole.paths, whole.clients, whole.groups)
    assert all(path.read_bytes().endswith(b"IEND\xaeB`\x82") for path in again.paths[:3])


def test_the_files_keep_the_bytes_and_the_folder_of_earlier_releases(tmp_path: Path) -> None:
    files = {path.relative_to(tmp_path).as_posix(): path.read_bytes() for path in icons.unpack(tmp_path)}
    sizes = {name: len(files[name]) for name in sorted(files)}
    archive = json.dumps(sizes).encode() + b"\n" + b"".join(files[name] for name in sizes)
    assert digest(archive)[:16] == icons.KEY == "566e7e06ff34003b"


def test_a_full_or_locked_cache_is_named(tmp_path: Path) -> None:
    (tmp_path / "cache").write_text("a file")
    with pytest.raises(DataError, match=r"cannot write .*cache") as found:
        icons.Icons(icons.Icons.Params()).images(tmp_path / "cache")
    assert "QUORATE_CACHE" in str(found.value.hint)
