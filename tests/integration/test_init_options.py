"""`quorate init` with --fields, --method and --backbone."""

from pathlib import Path

import pytest

import quorate
from quorate import ConfigError
from quorate.discovery.show.joint_experiment import joint_experiment
from quorate.models import open_clip
from tests.support.layouts import found, photos, roles_shown, run_init, table
from tests.support.objectives import FOR_CLASSES
from tests.support.product import plan, read, read_experiment

NEED_PUBLIC = {"feddf", "fedmd", "perada"}
ROLES = {"folder1": "owner", "folder2": "class"}


@pytest.fixture(autouse=True)
def images(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    photos("data/{o}/{c}/{i}.png", c=("house", "tree"))


def test_a_plain_layout_lists_its_fields_only_on_request_and_on_the_page(capsys):
    said = run_init("data")
    assert not roles_shown(said) and "--fields" in said and "2 values" in Path("data.preview.html").read_text()
    Path("data.yaml").write_text("edited")
    assert roles_shown(run_init("data", "--fields")) == ROLES and Path("data.yaml").read_text() == "edited"
    quorate.init("data", fields=True)
    assert roles_shown(capsys.readouterr().err) == ROLES


def test_a_warning_that_a_role_can_cure_lists_the_fields():
    photos("leaky/{s}/{c}/patient{c}{p}_{i}.png", i=range(2))
    assert roles_shown(run_init("leaky", "--role", "group=name:1"))["folder1"] == "split"


@pytest.mark.parametrize("method", sorted({*FOR_CLASSES} - NEED_PUBLIC))
def test_each_method_gets_a_file_that_passes_the_check(method):
    e = found("data", "--method", method).experiment
    assert e.method.name == method and bool(e.rounds.tolerance) == (method in ("logistic", "fedclip"))
    assert e.use_all_labels == (method in ("logistic", "fedclip"))
    others = ("clipped_logistic", "fedclip", "gda", "local_only", "logistic", "lora", "promptfl", "ridge", "zero_shot")
    assert e.model.standardise == (method not in others)
    assert e.model.inner_blocks == (e.model.standardise or method in ("logistic", "fedclip", "lora"))
    assert not quorate.check(quorate.init("data", method=method, backbone="tiny")).problems


def test_another_backbone_of_the_hub_is_not_quantised():
    params = read(quorate.init("data", backbone="some/clip@main"), None, {}).model.backbone.params
    assert (params["repo"], params["precision"]) == ("some/clip@main", "auto")


@pytest.mark.parametrize(
    ("name", "model", "tag"),
    [
        ("ViT-B-32:openai", "ViT-B-32-quickgelu", "openai"),
        ("ViT-B-32-quickgelu:openai", "ViT-B-32-quickgelu", "openai"),
        ("timm/vit_base_patch32_clip_224.openai", "ViT-B-32-quickgelu", "openai"),
        ("laion/CLIP-ViT-B-32-laion2B-s34B-b79K", "ViT-B-32", "laion2b_s34b_b79k"),
    ],
)
def test_a_model_of_open_clip_is_written_with_the_activation_of_its_weights(name, model, tag, monkeypatch):
    monkeypatch.setattr(open_clip, "_download", lambda *named: Path("{}:{}".format(*named)))
    assert f"downloads open_clip's {model}:{tag}" in " ".join(run_init("data", "--backbone", name).split())
    at_sites = joint_experiment("joint", ["north", "south"], name, masks=False)[1]
    for experiment in (
        read_experiment(Path("data.yaml")),
        at_sites,
        read(quorate.init("data", backbone=name), None, {}),
    ):
        assert plan(experiment).backbone.find().weights == Path(f"{model}:{tag}") and experiment.model.inner_blocks


@pytest.mark.parametrize(
    ("name", "cure"),
    [
        ("ViT-B/32", "write ViT-B-32:openai"),
        ("ViT-B-32", "write ViT-B-32:openai"),
        ("ViT-B-32:opnai", "did you mean 'openai'"),
        ("ViT-B-33:openai", "did you mean"),
        ("timm/vit_base_patch32_clip_224.openai@main", "takes no revision"),
    ],
)
def test_an_incomplete_name_of_open_clip_gets_its_cure(name, cure):
    with pytest.raises(ConfigError, match=cure):
        quorate.init("data", backbone=name)


@pytest.mark.parametrize(
    "words",
    [
        "data --method fedclp",
        "data --backbone ViT-B/32",
        "data --site --method fedclip",
        "tags.csv --method ridge",
        "data --method fedclip --backbone tiny --rename house=qxa --rename tree=qxb",
        *(f"data --method {name}" for name in sorted(NEED_PUBLIC)),
    ],
)
def test_what_cannot_run_is_refused_and_writes_nothing(words):
    table("tags.csv", "path,labels", "data/{o}/house/{i}.png,house;tree", "data/{o}/tree/{i}.png,tree")
    with pytest.raises(ConfigError):
        run_init(*words.split())
    assert not list(Path().glob("*.*ml"))
