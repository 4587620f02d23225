"""What spares a large backbone work: small batches, and a remembered hash of its weights."""

import hashlib
import os
from dataclasses import asdict
from pathlib import Path
from typing import Any

import open_clip
import pytest
import torch
from open_clip.transform import PreprocessCfg

from quorate.data.encoding import features
from quorate.data.encoding.encoding_progress import Step, reporting_to
from quorate.models import _siglip, _weights_hash
from quorate.models._build import Checkpoint
from quorate.models._weights_hash import weights_hash
from quorate.models.open_clip import PREPROCESS
from quorate.models.small import Small
from quorate.models.tiny import Tiny
from tests.support.product import Features, OpenClip
from tests.support.toys import TOY, ToyBackbone, paint


@pytest.mark.parametrize(("name", "images"), [("ViT-B-16", 1), ("ViT-L-14-336", 1), ("ViT-B-32", 4), ("RN50", 4)])
def test_a_cpu_pads_few_rows_of_a_published_model(name: str, images: int) -> None:
    found = OpenClip(OpenClip.Params(model=name, weights=Path("unread"), quick_gelu=False)).find()
    assert (found.cpu_image_batch, found.cpu_batch) == (images, 4)


def test_siglip_encodes_images_alone_and_the_bundled_models_keep_their_batches() -> None:
    for architecture in (_siglip.Config().architecture(), open_clip.get_model_config("ViT-B-16-SigLIP")):
        assert Checkpoint("siglip", Path(), architecture, {}).cpu_image_batch == 1
    for found in (Small(Small.Params()).find(), Tiny(Tiny.Params()).find()):
        assert (found.cpu_image_batch, found.cpu_batch) == (32, 32)


def test_the_default_preprocessing_is_that_of_open_clip() -> None:
    assert list(({"size": 224} | PREPROCESS).items()) == list(asdict(PreprocessCfg()).items())


def test_a_backbone_with_small_batches_caches_and_reports_after_the_first(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    class OneByOne(ToyBackbone):
        image_batch = 1

    monkeypatch.setattr(features, "FAST_S", 0)
    paths, told = sorted(paint(tmp_path / "images", domains=["noisy"], per_class=3).rglob("*.png")), list[Step]()
    Features(TOY, tmp_path).images(paths[:2])
    slow = Features(OneByOne(OneByOne.Params()), tmp_path)
    assert slow.missing([*paths, *paths]) == paths[2:]
    with reporting_to(told.append):
        slow.images(paths[:1])
        slow.images(paths[1:])
    assert (told[0].encoded, told[0].cached) == (min(4, torch.get_num_threads()), 2)
    assert sum(step.encoded + step.cached for step in told) == len(paths)
    assert not slow.missing(paths)


@pytest.fixture
def hashed(monkeypatch: pytest.MonkeyPatch) -> list[Path]:
    """The files that are read for their hash. Every file counts as large and old."""
    files: list[Path] = []
    read = _weights_hash._hash

    def noted(path: Path) -> str:
        files.append(path)
        return read(path)

    for name, value in {"LARGE": 0, "SETTLED_S": -60, "_hash": noted}.items():
        monkeypatch.setattr(_weights_hash, name, value)
    return files


def test_a_second_process_neither_hashes_nor_loads_the_weights(tmp_path: Path, hashed: list[Path]) -> None:
    fingerprint = Tiny(Tiny.Params()).fingerprint
    for _ in range(2):
        backbone = Tiny(Tiny.Params())
        of = Features(backbone, tmp_path)
        assert (backbone.fingerprint, len(of.texts(["boat"], ["{}"])), of.scale() > 1) == (fingerprint, 1, True)
    assert len(hashed) == 2
    assert "_model" not in vars(backbone)


def test_other_weights_of_the_same_size_and_date_are_hashed_again(tmp_path: Path, hashed: list[Path]) -> None:
    weights = tmp_path / "weights"
    weights.write_bytes(b"one")
    before, _ = weights.stat(), weights_hash(weights, tmp_path)
    while weights.stat().st_ctime_ns == before.st_ctime_ns:  # the clock of a file system has ticks
        weights.write_bytes(b"two")
        os.utime(weights, ns=(before.st_atime_ns, before.st_mtime_ns))
    assert weights_hash(weights, tmp_path) == hashlib.sha256(b"two").hexdigest()


def test_the_hash_of_a_new_file_is_not_remembered(
    tmp_path: Path, hashed: list[Path], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(_weights_hash, "SETTLED_S", 3600)
    (tmp_path / "weights").write_bytes(b"one")
    weights_hash(tmp_path / "weights", tmp_path / "cache")
    assert not (tmp_path / "cache").exists()


@pytest.mark.parametrize("damage", [b"", b"abc", b"\xff" * 64, b"a" * 1000])
def test_a_damaged_or_unusable_cache_does_no_harm(tmp_path: Path, hashed: list[Path], damage: Any) -> None:
    weights, expected = tmp_path / "weights", hashlib.sha256(b"one").hexdigest()
    weights.write_bytes(b"one")
    assert weights_hash(weights, weights) == weights_hash(weights, tmp_path) == expected
    next((tmp_path / "hashes").iterdir()).write_bytes(damage)
    assert weights_hash(weights, tmp_path) == expected
