"""`quorate cache`: what is kept, what may go, and that nobody who is at work is disturbed."""

import json
import os
import time
from pathlib import Path

import pytest
import torch

from quorate import ConfigError
from quorate.cli.cache import Kept, read_cache, to_delete
from quorate.data.feature_cache.claims import EncodingClaims
from quorate.data.feature_cache.sqlite_store import SqliteStore
from tests.support.product import Features, quorate
from tests.support.toys import ToyBackbone, paint

DAY_S = 86_400


@pytest.fixture
def paths(tmp_path: Path) -> list[Path]:
    return sorted(paint(tmp_path / "images", domains=("flat",), per_class=4).rglob("*.png"))


@pytest.fixture
def folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.setenv("QUORATE_CACHE", str(tmp_path / "cache"))
    return tmp_path / "cache"


def use(folder: Path, paths: list[Path], seed: int, *, days_ago: float = 0.0) -> tuple[str, int]:
    """Encode with the toy of a seed, as if so long ago; its fingerprint, and how many images that encoded."""
    toy = ToyBackbone(ToyBackbone.Params(seed=seed))
    features = Features(toy, folder)
    encodes = features.images(paths).encodes
    features.texts(("amber", "blue"), ("a {}",))
    moment = time.time() - days_ago * DAY_S
    os.utime(folder / "features" / f"{toy.fingerprint}.sqlite", (moment, moment))
    return toy.fingerprint, encodes


def run(*options: str) -> None:
    quorate(["cache", *options], standalone_mode=False)


def told(capsys: pytest.CaptureFixture[str]) -> dict[str, object]:
    found: dict[str, object] = json.loads(capsys.readouterr().out)
    return found


def test_what_is_kept_is_counted_and_the_last_used_comes_first(folder: Path, paths: list[Path]) -> None:
    old, _ = use(folder, paths[:5], 1, days_ago=3)
    new, _ = use(folder, paths, 2)
    drawn = folder / "shapes" / "abc" / "photo"
    drawn.mkdir(parents=True)
    (drawn / "0.png").write_bytes(b"12345")
    found = read_cache(folder)
    assert [(k.fingerprint, k.images, k.texts) for k in found.features] == [(new, 12, 2), (old, 5, 2)]
    assert [(d.name, d.size_bytes) for d in found.drawn] == [("shapes/abc", 5)]
    on_disk = sum(p.stat().st_size for p in folder.rglob("*") if p.is_file())
    assert found.size_bytes == on_disk


def test_looking_counts_as_no_use(folder: Path, paths: list[Path]) -> None:
    use(folder, paths, 1, days_ago=3)
    read_cache(folder)
    (kept,) = read_cache(folder).features
    assert 3 * DAY_S <= time.time() - kept.used < 3 * DAY_S + 600
    use_again, encodes = ToyBackbone(ToyBackbone.Params(seed=1)), 0
    encodes += Features(use_again, folder).images(paths).encodes
    (kept,) = read_cache(folder).features
    assert encodes == 0 and time.time() - kept.used < 600


def test_no_cache_is_an_empty_one(folder: Path, capsys: pytest.CaptureFixture[str]) -> None:
    run("--json")
    assert told(capsys) == {"folder": str(folder), "size_bytes": 0, "features": [], "drawn": []}
    run()
    assert "0 B" in capsys.readouterr().out
    assert not folder.exists()


def test_what_nobody_used_for_so_long_goes_and_is_encoded_again(
    folder: Path, paths: list[Path], capsys: pytest.CaptureFixture[str]
) -> None:
    use(folder, paths, 1, days_ago=31)
    kept, _ = use(folder, paths, 2, days_ago=29)
    before = read_cache(folder).size_bytes
    run("--prune", "--unused-days=30", "--json")
    after = told(capsys)
    assert [f["fingerprint"] for f in after["features"]] == [kept]  # type: ignore[attr-defined]
    assert 0 < int(str(after["size_bytes"])) < before
    assert (use(folder, paths, 1)[1], use(folder, paths, 2)[1]) == (12, 0)


def test_by_size_the_longest_unused_goes_first(folder: Path, paths: list[Path]) -> None:
    for seed, days in ((1, 5), (2, 1), (3, 3)):
        use(folder, paths, seed, days_ago=days)
    each = {k.size_bytes for k in read_cache(folder).features}
    run("--prune", f"--keep-gb={2.5 * max(each) / 1e9}")
    left = {k.fingerprint for k in read_cache(folder).features}
    assert left == {ToyBackbone(ToyBackbone.Params(seed=seed)).fingerprint for seed in (2, 3)}
    run("--prune", "--keep-gb=0")
    assert read_cache(folder).features == ()


def test_age_and_size_together() -> None:
    kept = tuple(Kept(fingerprint=f"{i}", images=1, texts=0, size_bytes=10, used=100.0 - i) for i in range(5))
    assert [k.fingerprint for k in to_delete(kept, None, None)] == []
    assert [k.fingerprint for k in to_delete(kept, 98.0, None)] == ["3", "4"]
    assert [k.fingerprint for k in to_delete(kept, None, 30)] == ["3", "4"]
    assert [k.fingerprint for k in to_delete(kept, 99.0, 10)] == ["1", "2", "3", "4"]
    large = (*kept[:1], kept[1].model_copy(update={"size_bytes": 100}), *kept[2:])
    assert [k.fingerprint for k in to_delete(large, None, 40)] == ["1"]  # what is too large makes no smaller one go


@pytest.mark.parametrize("option", ["--prune", "--unused-days=30"])
def test_what_may_go_is_said_with_the_word_for_it_or_nothing_goes(folder: Path, paths: list[Path], option: str) -> None:
    use(folder, paths, 1, days_ago=60)
    with pytest.raises(ConfigError, match="use --prune together with --unused-days, --keep-gb"):
        run(option)
    assert use(folder, paths, 1)[1] == 0


@pytest.mark.parametrize("damage", [b"no database at all" * 500, None])
def test_a_damaged_file_is_shown_and_can_be_pruned(
    folder: Path, paths: list[Path], damage: bytes | None, capsys: pytest.CaptureFixture[str]
) -> None:
    fingerprint, _ = use(folder, paths, 1)
    file = folder / "features" / f"{fingerprint}.sqlite"
    file.write_bytes(file.read_bytes()[:5000] if damage is None else damage)
    (kept,) = read_cache(folder).features
    assert kept.images is None
    run()
    assert "damaged" in capsys.readouterr().out
    run("--prune", "--keep-gb=0")
    assert read_cache(folder).features == ()
    assert use(folder, paths, 1)[1] == 12


def test_a_file_that_has_just_been_begun_is_nothing_yet(folder: Path) -> None:
    (folder / "features").mkdir(parents=True)
    (folder / "features" / f"{'a' * 64}.sqlite").touch()
    assert read_cache(folder).features == ()


def test_claims_of_a_process_that_was_killed_count_for_nothing_and_go_too(folder: Path, paths: list[Path]) -> None:
    fingerprint, _ = use(folder, paths[:5], 1)
    shelf = SqliteStore(folder / "features" / f"{fingerprint}.claims")
    claims = EncodingClaims(shelf)
    claims.take([f"image:{i}" for i in range(2000)])
    claims.beat()
    assert shelf.count_by_kind() == {"claim": 2000, "life": 1} and shelf.path.stat().st_size > 50_000
    (kept,) = read_cache(folder).features
    assert (kept.images, kept.texts) == (5, 2)
    run("--prune", "--keep-gb=0")
    assert shelf.count_by_kind() == {} and shelf.path.stat().st_size < 20_000


def test_who_reads_meanwhile_finds_nothing_and_goes_on(folder: Path, paths: list[Path]) -> None:
    shelf = SqliteStore(folder / "features" / f"{'a' * 64}.sqlite")
    values = {f"image:{i}": bytes([i % 256]) * 1000 for i in range(2000)}  # 2 MB, mapped
    shelf.write(values)
    with shelf.reading() as read:
        assert read(values, 1000) == values
        run("--prune", "--keep-gb=0")
        assert shelf.path.stat().st_size < 50_000
        assert read(values, 1000) == {}
        shelf.write({"image:7": b"x" * 1000})
        assert read(values, 1000) == {"image:7": b"x" * 1000}


def test_features_are_the_same_after_pruning_under_way(folder: Path, paths: list[Path]) -> None:
    class Pruned(ToyBackbone):
        def encode_images(self, batch: torch.Tensor) -> torch.Tensor:
            run("--prune", "--keep-gb=0")
            return super().encode_images(batch)

    use(folder, paths[:6], 1)
    whole = Features(ToyBackbone(ToyBackbone.Params(seed=1)), folder / "other").images(paths)
    found = Features(Pruned(Pruned.Params(seed=1)), folder).images(paths)
    assert found.encodes == 6 and torch.equal(found.features, whole.features)


def test_features_that_auto_computed_in_bf16_are_labelled(
    folder: Path, paths: list[Path], monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    use(folder, paths, 1)
    monkeypatch.setattr(ToyBackbone, "image_variant", "bf16", raising=False)
    use(folder, paths[:5], 1)
    assert {(kept.images, kept.variant) for kept in read_cache(folder).features} == {(12, ""), (5, "bf16")}
    run()
    assert capsys.readouterr().out.count("(bf16)") == 1
