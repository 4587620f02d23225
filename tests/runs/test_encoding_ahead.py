"""After `quorate encode`, a run with the settings of `init` encodes nothing."""

import csv
import json
import shutil
from pathlib import Path

import pytest
from huggingface_hub import constants

from quorate import ConfigError
from quorate.data.encoding import features
from quorate.discovery.show.joint_experiment import joint_experiment
from quorate.discovery.show.private_run import PrivateRun
from quorate.models._clip import Clip
from quorate.models._recommended import REVISION, SIGLIP
from quorate.workers.execution import encoding_ahead
from tests.support.product import FileBlobs, Runtime, plan
from tests.support.product import run as runs
from tests.support.site_federation import DOMAINS, TOY, Federation, command, site_in

pytestmark = pytest.mark.usefixtures("cache")
IMAGES = 30


@pytest.fixture
def cache(tmp_path, monkeypatch):
    """That of the workers in a `Federation`."""
    monkeypatch.setenv("QUORATE_CACHE", str(tmp_path / "cache"))
    monkeypatch.setattr("quorate.infra.logs.setup", lambda *_, **__: None)  # it would outlast the test
    return tmp_path / "cache"


@pytest.fixture
def weights(tmp_path, monkeypatch):
    """A miniature CLIP under the name of the default backbone, of which there is only a copy."""
    from tests.support.transformers_clip import save_clip  # it takes seconds to import

    save_clip(folder := tmp_path / f"hub/models--{SIGLIP.replace('/', '--')}/snapshots" / REVISION)
    (folder / "preprocessor_config.json").write_text(json.dumps({"size": 32, "crop_size": 32}))
    monkeypatch.setattr(constants, "HF_HUB_CACHE", str(tmp_path / "hub"))
    monkeypatch.setattr(constants, "HF_HUB_OFFLINE", True)
    assert command("weights", "--to", str(tmp_path / "weights")).exit_code == 0
    shutil.rmtree(tmp_path / "hub")
    return tmp_path / "weights"


def encode(*words):
    said = command("encode", *words)
    assert said.exit_code == 0, said.exception
    return said.stdout


def with_captions(root):
    """Write a table of captions at each site. Returns the keys of a site.yaml for it."""
    for site in DOMAINS:
        site_in(folder := root / site, site)
        paths = sorted((folder / "images").rglob("*.png"))
        rows = [(path.relative_to(folder), f"caption {n} of {site}") for n, path in enumerate(paths)]
        with (folder / "captions.csv").open("w", newline="") as file:
            csv.writer(file).writerows([("image", "caption"), *rows])
    params = {"file": "captions.csv", "root": ".", "key": "image", "roles": {"caption": "caption"}}
    return {"data": {"name": "csv", "params": params}}


@pytest.mark.parametrize(
    "choices",
    [{}, {"method": "fedclip", "masks": True}, {"private": PrivateRun(3.0, "no patients")}, {"objective": "captions"}],
    ids=["default", "masked-fedclip", "private", "captions"],
)
def test_a_run_with_the_settings_of_init_encodes_nothing(choices, weights, tmp_path, monkeypatch):
    sites = Federation(tmp_path, with_captions(tmp_path) if "objective" in choices else None)
    for site in DOMAINS:
        shutil.copytree(weights, tmp_path / site / "weights")
        assert f"All {IMAGES} are in" in encode("--data", str(tmp_path / site / "site.yaml"))
    monkeypatch.setenv("QUORATE_WEIGHTS", str(weights))
    texts = []
    encode_texts = Clip.encode_texts
    monkeypatch.setattr(Clip, "encode_texts", lambda clip, some: texts.extend(some) or encode_texts(clip, some))
    images = []
    encode_chunk = features.Features._encode

    def note_images(own, chunk, **options):
        images.extend(chunk.fresh.values())
        return encode_chunk(own, chunk, **options)

    monkeypatch.setattr(features.Features, "_encode", note_images)
    experiment = joint_experiment("joint", list(DOMAINS), None, **{"masks": False} | choices)[1]
    experiment = experiment.model_copy(update={"rounds": experiment.rounds.model_copy(update={"versions": 3})})
    blobs = FileBlobs(tmp_path / "blobs")
    key_holder = f"file:{tmp_path}/key-holder"
    runtime = Runtime(blobs=blobs, state=sites.state, stream=sites.stream, bus=sites, key_holder=key_holder)
    report = runs.execute(plan(experiment), runtime, "joint", lambda _: None).report
    assert report.status == "finished", report.reason
    assert not images and not [text for text in texts if text.startswith("caption ")]
    assert experiment.model.inner_blocks or "private" in choices


@pytest.fixture
def north(tmp_path, monkeypatch):
    """The options for a site in the current folder."""
    site_in(tmp_path)
    monkeypatch.chdir(tmp_path)
    Path("joint.yaml").write_text(
        json.dumps({"name": "r", "sites": ["north"], "model": {"backbone": TOY}, "method": "logistic"})
    )
    return "--experiment", "joint.yaml"


def test_an_interrupted_job_goes_on_where_it_stopped(north, monkeypatch):
    def interrupt(work, start, *rest):
        if start:
            raise KeyboardInterrupt
        encode_slice(work, start, *rest)

    encode_slice = encoding_ahead.EncodingAhead._encode
    monkeypatch.setattr(encoding_ahead, "SLICE", 8)
    with monkeypatch.context() as patch:
        patch.setattr(encoding_ahead.EncodingAhead, "_encode", interrupt)
        said = command("encode", *north)
    assert said.exit_code == 130 and "8 new images" in said.stderr
    assert f"Encoded {IMAGES - 8} new images" in encode(*north)
    assert "Encoded 0 new images" in encode(*north)


def test_a_job_fails_if_the_cache_keeps_nothing(north, cache):
    cache.mkdir()
    (cache / "features").write_text("a file is in the way")
    error = command("encode", *north).exception
    assert isinstance(error, ConfigError) and "QUORATE_CACHE" in error.hint


def test_a_job_obeys_the_policy_and_names_each_mistake(north, tmp_path):
    site_in(tmp_path, policy={"backbones": ["small"]})
    assert "does not allow backbone" in str(command("encode", *north).exception)
    assert "'smal' is unknown" in str(command("encode", "smal").exception)
    assert "--experiment" in str(command("encode", "small", *north).exception)
    Path("site.yaml").unlink()
    assert "--data" in str(command("encode").exception)
