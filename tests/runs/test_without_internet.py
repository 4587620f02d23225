"""A site trains and predicts with a copy of the weights, and without one the coordinator learns what it lacks."""

import json
import shutil
from pathlib import Path

import pytest
from huggingface_hub import constants

import quorate
from quorate import ConfigError
from quorate.models import _recommended
from tests.support.product import OpenClip, settings
from tests.support.site_federation import Federation, command, site_in
from tests.support.transformers_clip import save_clip

NAME, COMMIT = "example/clip", "a" * 40
COPY = Path("weights/example--clip")


@pytest.fixture(scope="module")
def saved(tmp_path_factory):
    save_clip(folder := tmp_path_factory.mktemp("clip"))
    (folder / "preprocessor_config.json").write_text(json.dumps({"size": 32, "crop_size": 32, "resample": 2}))
    return folder


@pytest.fixture
def hub_cache(saved, tmp_path, monkeypatch):
    """Hugging Face's cache, with the model. The hub itself is out of reach."""
    shutil.copytree(saved, tmp_path / "hub/models--example--clip/snapshots" / COMMIT)
    monkeypatch.setattr(constants, "HF_HUB_CACHE", str(tmp_path / "hub"))
    monkeypatch.setattr(constants, "HF_HUB_OFFLINE", True)
    monkeypatch.setattr("quorate.infra.logs.setup", lambda *_, **__: None)  # it would outlast the test
    monkeypatch.chdir(tmp_path)
    return tmp_path / "hub"


def fingerprint(**params):
    return OpenClip(OpenClip.Params(**params)).fingerprint


def copied(*words):
    said = command("weights", *words)
    assert said.exit_code == 0, said.exception
    return said.stdout


def test_a_copy_stands_for_the_model_under_each_of_its_names_and_for_no_other_revision(hub_cache, monkeypatch):
    original = fingerprint(repo=NAME)
    assert "copied example/clip@aaaaaaaaaaaa to stick" in copied(NAME, "--to", "stick")
    shutil.rmtree(hub_cache)
    with pytest.raises(ConfigError, match=r"cannot download example/clip .*quorate weights"):
        fingerprint(repo=NAME)
    monkeypatch.setenv("QUORATE_WEIGHTS", "stick")
    assert {fingerprint(repo=name) for name in (NAME, f"{NAME}@main", f"{NAME}@{COMMIT}")} == {original}
    assert not any(path.is_symlink() for path in Path("stick").rglob("*")) and "already has" in copied(NAME)
    with pytest.raises(ConfigError, match="cannot download"):
        fingerprint(repo=f"{NAME}@{'b' * 40}")
    assert "holds another revision" in str(command("weights", f"{NAME}@{'b' * 40}").exception)


def test_a_tag_of_open_clip_needs_no_hub_once_it_is_cached_or_copied(hub_cache, saved, monkeypatch):
    cached = hub_cache / "models--laion--CLIP-ViT-B-32-laion2B-s34B-b79K"
    (cached / "snapshots" / COMMIT).mkdir(parents=True)
    shutil.copy(saved / "model.safetensors", cached / "snapshots" / COMMIT / "open_clip_model.safetensors")
    (cached / "refs").mkdir()
    (cached / "refs/main").write_text(COMMIT)
    monkeypatch.setattr("open_clip.download_pretrained", lambda *_: pytest.fail("the hub was asked"))
    original = fingerprint(model="ViT-B-32", pretrained="laion2b_s34b_b79k")
    copied("ViT-B-32:laion2b_s34b_b79k")
    shutil.rmtree(hub_cache)
    assert fingerprint(model="ViT-B-32", pretrained="laion2b_s34b_b79k") == original


@pytest.mark.parametrize("file", ["model.safetensors", "preprocessor_config.json", "copy.json"])
@pytest.mark.parametrize("damage", [Path.unlink, lambda path: path.write_bytes(path.read_bytes()[:-3])])
def test_an_incomplete_copy_is_never_used(hub_cache, file, damage):
    copied(NAME)
    damage(COPY / file)
    with pytest.raises(ConfigError, match=f"is damaged: {file}"):
        fingerprint(repo=NAME)


def test_a_copy_is_found_under_the_name_that_the_command_prints(hub_cache):
    copied(NAME)
    shutil.rmtree(hub_cache)
    assert fingerprint(repo=f"{NAME}@{COMMIT[:12]}") == fingerprint(repo=NAME)
    assert "already has a complete copy" in command("weights", f"{NAME}@{COMMIT[:12]}").stdout
    assert "another revision" in str(command("weights", f"{NAME}@{COMMIT[:1]}").exception)


def test_checking_a_site_finds_a_changed_byte(hub_cache, tmp_path):
    site_in(tmp_path)
    assert "without internet, see `quorate weights" in command("check", "site.yaml").stdout
    copied(NAME)
    assert "example/clip@aaaaaaaaaaaa needs no download" in command("check", "site.yaml").stdout
    (COPY / "model.safetensors").write_bytes((COPY / "model.safetensors").read_bytes()[:-1] + b"?")
    said = command("check", "site.yaml")
    assert said.exit_code == 2 and "is damaged: model.safetensors" in said.stderr


def test_the_copy_is_beside_the_site_s_file_unless_the_variable_names_another(hub_cache, tmp_path, monkeypatch):
    site_in(tmp_path / "site")
    copied(NAME)
    assert "needs no download" not in command("check", "site/site.yaml").stdout  # `quorate join` would not find it
    Path("weights").rename("site/weights")
    assert "its copy in site/weights is complete" in command("check", "site/site.yaml").stdout
    monkeypatch.setattr("quorate.workers.celery_worker.main", lambda **_: print(settings.read().weights))
    worker = ("worker", "--site", "north", "--data", "site/site.yaml")
    assert command(*worker).stdout.splitlines()[-1] == "site/weights" and settings.read().weights == Path("weights")
    monkeypatch.setenv("QUORATE_WEIGHTS", "stick")
    assert command(*worker).stdout.splitlines()[-1] == "stick"


@pytest.mark.parametrize("name", ["small", "../up", "a/b/c", "ViT-B-32:no_such_tag"])
def test_only_a_published_model_is_copied(hub_cache, name):
    assert command("weights", name).exception.exit_code == 2 and not Path("weights").exists()


def test_the_pinned_revision_is_the_one_that_is_here(hub_cache):
    assert _recommended.pinned() == f"google/siglip-base-patch16-224@{_recommended.REVISION}"
    assert _recommended.pinned("example/other") == "example/other"
    (hub_cache / "models--example--clip").rename(hub_cache / "models--google--siglip-base-patch16-224")
    assert _recommended.pinned() == f"google/siglip-base-patch16-224@{COMMIT}"
    assert fingerprint(repo=_recommended.pinned()) == fingerprint(repo=_recommended.SIGLIP)
    copied()
    shutil.rmtree(hub_cache)
    assert _recommended.pinned().endswith(COMMIT)


def test_the_coordinator_learns_what_a_site_lacks_and_a_copy_mends_it_without_a_restart(hub_cache, tmp_path):
    copied(NAME, "--to", "stick")
    shutil.rmtree(hub_cache)
    sites, asked = Federation(tmp_path), {"model": f"{NAME}@{COMMIT}", "method": {"name": "logistic"}}
    reason = sites.run("first", **asked).report.reason
    assert "north cannot take part: it cannot download the backbone" in reason
    assert f"quorate weights {NAME}@{COMMIT}" in reason
    Path("stick").rename("weights")
    assert sites.run("second", **asked).report.status == "finished"
    Path("weights").rename("north/weights")
    said = command("predict", "second", "north/images/flat/green/001.png", "--data", "north/site.yaml")
    assert said.exit_code == 0, said.exception
    in_python = quorate.load("second", site="north/site.yaml").predict("north/images/flat/green/001.png")
    assert said.stdout.split()[1] == in_python[0] and settings.read().weights == Path("weights")


def test_a_damaged_copy_is_reported_without_the_site_s_paths(hub_cache, tmp_path):
    copied(NAME)
    (COPY / "config.json").unlink()
    reason = Federation(tmp_path).run(model=NAME).report.reason
    assert "north cannot take part: it cannot read the weights" in reason and str(tmp_path) not in reason
