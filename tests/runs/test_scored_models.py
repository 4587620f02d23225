"""If a run has several models, each command says which one it means, with the score that this model really has."""

import json
import re
import shlex
import shutil
from functools import cache
from pathlib import Path

import pytest
from starlette.testclient import TestClient

import quorate
from quorate import ConfigError
from quorate.cli import serve
from quorate.infra.plugins import plugin_class
from quorate.infra.terminal.formatting import percent
from quorate.learning.inference.classifier import Classifier
from quorate.learning.methods.local_only import LocalOnly
from quorate.reports import next_steps
from quorate.schemas.errors import ModelNotChosen
from quorate.schemas.events import StartedEvent, first
from quorate.schemas.method_profile import profile_of
from quorate.use.client_model import has_personal_models
from quorate.use.export import _self_check
from tests.support.label_check import as_at_sites
from tests.support.product import names, read_journal
from tests.support.site_federation import command
from tests.support.toys import paint

OWNERS, HELD_OUT = ("east", "north", "south", "west"), "guest"
SWAPPED = {"amber": "blue", "blue": "amber"}
"""The labels of south and west, which contradict those of the others."""
ADAPTERS = {"gates": {"adapter": "gate", "clients": ["south", "west"]}, "heads": {"adapter": "linear"}}
ADAPTERS["heads"]["clients"] = ["east", "north"]
PUBLIC = {"public": {"name": "folder", "params": {"root": "images/guest"}}}
METHODS = {
    "licfl": ({"cohorts": 2}, {}),
    "user_centric": ({"streams": 2}, {}),
    "feddf": ({"adapters": ADAPTERS, "distilled": 0}, {}),
    "perada": ({"distilled": 0}, {}),
    "pfedmac": ({"outer_steps": 2}, {}),
    "fedmd": ({"images": 8}, PUBLIC),
    "zoopfl": ({"pretrain_versions": 0, "latent": 2, "embedding": 1}, {}),
    "local_only": ({}, {}),
    "logistic": ({}, {"evaluate": {"personal": True}}),
}
"""The parameters and the other keys of a run of each method."""
UNTRAINED = ("fedmd", "local_only")
ONE_OF_EACH_KIND = ("licfl", "feddf", "pfedmac", "fedmd", "zoopfl", "logistic")
"""Cohorts, several adapters, personal models, an untrained shared model, a black box, and a joint model."""


@pytest.fixture(scope="module", autouse=True)
def folder(tmp_path_factory):
    """Has `images/OWNER/SPLIT/CLASS`."""
    with pytest.MonkeyPatch.context() as patch:
        patch.chdir(folder := tmp_path_factory.mktemp("scored"))
        patch.setenv("QUORATE_BLOBS", f"file:{folder / 'blobs'}")
        patch.setenv("QUORATE_CACHE", str(folder / "cache"))
        patch.setattr(serve, "make_server", Server)
        rows = ["path,label,domain,split"]
        for file in sorted(paint(folder / "painted", domains=(*OWNERS, HELD_OUT), per_class=12).glob("*/[ab]*/*")):
            owner, label = file.parts[-3:-1]
            label = SWAPPED[label] if owner in OWNERS[2:] else label
            split = "test" if owner == HELD_OUT else ("train", "train", "val", "test")[int(file.stem) % 4]
            (target := Path("images", owner, split, label)).mkdir(parents=True, exist_ok=True)
            rows.append(f"{shutil.copy(file, target)},{label},{owner},{split}")
        Path("images.csv").write_text("\n".join(rows))
        yield folder
        ran.cache_clear()


@pytest.fixture
def without_programs(monkeypatch):
    """An export lacks its programs, because these take seconds."""
    monkeypatch.setattr(Classifier, "_exported", lambda *_: b"")
    monkeypatch.setattr(_self_check, "check", lambda *_: None)


class Server:
    """Prints the answer to `GET /model` in place of listening."""

    def __init__(self, app):
        self.app = app

    def run(self, sockets):
        with TestClient(self.app, base_url="http://localhost") as client:
            print(client.get("/model").text)


@cache
def ran(method, name=None, **changes):
    params, more = METHODS[method]
    data = {"name": "csv", "params": {"file": "images.csv"}, "partition": "by_domain", "hold_out": [HELD_OUT]}
    asked = {"data": data, "model": "tiny", "method": {"name": method, "params": params | changes}}
    asked |= {"rounds": {"versions": 4}, "evaluate": {"every": 0, "alone": method == "licfl"}}
    with pytest.MonkeyPatch.context() as patch:
        as_at_sites(patch)
        return quorate.run(asked | more, name=name or method, verbose=False)


def shared(method):
    """The variant that names the model of a run which is no owner's own."""
    return {"feddf": "heads", "licfl": "visitors", "user_centric": "visitors"}.get(method, "all")


def done(line):
    ended = command(*shlex.split(line))
    assert ended.exit_code == 0, (line, ended.exception)
    return ended


def note(text):
    (found,) = re.findall(r"this is (.*)", text)
    return found


def on_one_line(text):
    return " ".join(text.split())


def measured(model, *owners):
    """The mean accuracy that a model really has on the test images of these owners."""
    files = [sorted(Path("images", owner, "test").glob("*/*")) for owner in owners]
    right = [[a == file.parent.name for a, file in zip(model.predict(own), own, strict=True)] for own in files]
    return percent(sum(sum(own) / len(own) for own in right) / len(owners))


def test_every_method_with_several_models_is_tried():
    package = "quorate.learning.methods"
    several = {
        name for name in names(package) if has_personal_models(name) or plugin_class(package, name).traits.groups
    }
    assert several | {"logistic"} == METHODS.keys()
    untrained = {name for name in several if not plugin_class(package, name).traits.trains_shared}
    assert untrained == set(UNTRAINED) == {name for name in names(package) if not profile_of(name).trains_shared}


class Mine(LocalOnly):
    """A method from outside, with the trait of its base."""


class WithProperty(LocalOnly):
    """The same, but only an instance tells its traits."""

    traits = property(lambda _: LocalOnly.traits, lambda *_: None)


@pytest.mark.parametrize("name", ["Mine", "WithProperty"])
def test_the_untrained_shared_model_of_a_method_from_outside_is_named_too(name, monkeypatch):
    mine, data = f"{__name__}:{name}", {"name": "csv", "params": {"file": "images.csv"}, "partition": "by_domain"}
    asked = {"data": data, "model": "tiny", "method": mine, "rounds": {"versions": 1}}
    as_at_sites(monkeypatch)
    result = quorate.run(asked, evaluate={"alone": False}, name=name.lower(), verbose=False)
    assert result.details.scored_with == "personal" and result.details.untrained_shared
    assert "untrained" in done(f"report {name.lower()}").stdout
    assert "untrained" in quorate.load(name.lower(), plugins=[mine]).description


@pytest.mark.parametrize("method", METHODS)
def test_a_description_has_the_score_that_the_model_really_has(method):
    ran(method)
    choices = [{"owner": "south"}, {"variant": shared(method)}]
    own, default = (quorate.load(method, **choice) for choice in choices)
    for model in (own, default):
        whom = [name for name in (*OWNERS, HELD_OUT) if name in model.description.partition(";")[2]] or OWNERS
        assert measured(model, *whom) in model.description
    assert "south" in own.description and "untrained" not in own.description
    assert ("untrained" in default.description) == (method in UNTRAINED)
    assert (HELD_OUT in default.description) == (method not in ("feddf", "logistic"))


@pytest.mark.parametrize("method", ONE_OF_EACH_KIND)
@pytest.mark.usefixtures("without_programs")
def test_all_commands_and_the_card_describe_the_model_alike_and_their_advice_works(method):
    ran(method)
    model = f"{method} --variant {shared(method)}"
    images = "images/east/test"
    description = quorate.load(method, variant=shared(method)).description
    said = note(done(f"predict {model} {images} --verbose").stderr)
    assert f"this is {said}".startswith(description)
    assert description.partition(";")[0] in done(f"predict {model} {images}").stderr
    assert note(done(f"evaluate {model} {images}").stderr) == said
    served = done(f"serve {model} --port 0")
    assert note(served.stderr) == said and said.startswith(json.loads(served.stdout.splitlines()[-1])["description"])
    assert said in on_one_line(done(f"export {model} --to {method}-export").stdout)
    card = Path(f"{method}-export/README.md").read_text().partition("## Use")[0]
    model_alone, _, score = description.partition("; ")
    assert model_alone[1:] in card and (score in card) == (method != "logistic")  # whose score is the card's result
    assert ("the joint model has" in card.lower()) == (method == "logistic")
    exported = note(done(f"predict {method}-export {images} --verbose --variant {shared(method)}").stderr)
    assert f"this is {exported}".startswith(description)
    assert ("--owner" in said) == (method != "feddf")
    for name, advice in ((method, said), (f"{method}-export", exported)):
        for owner in re.findall(r"--owner (\S+)", advice):
            assert quorate.load(name, owner=owner).description == quorate.load(method, owner="east").description


@pytest.mark.parametrize("method", ONE_OF_EACH_KIND)
@pytest.mark.usefixtures("without_programs")
def test_the_result_names_its_models_and_its_next_steps_work(method):
    result = ran(method)
    kind = "personal" if has_personal_models(method) else "joint" if method == "logistic" else "variants"
    said = on_one_line(done(f"report {method}").stdout)
    assert result.details.scored_with == kind and f"the {kind}" in said.lower().partition(" Next:")[0]
    assert ("untrained" in said) == (method in UNTRAINED)
    if benefit := result.details.benefit:
        assert f"alone {kind.removesuffix('s')} gain" in on_one_line(done(f"report {method} --verbose").stdout)
        assert benefit.own_images.mean and (benefit.other_owners.mean is None) == (kind != "joint")
    experiment = first(read_journal(result.folder), StartedEvent).experiment
    for step in next_steps.after_run(result.details, result.folder, experiment):
        verb, line = step.command.split()[1], step.command.removeprefix("quorate ")
        if verb in ("predict", "evaluate", "serve") or (verb == "export" and "--owner" in line):
            ended = done(line.replace("NEW_IMAGES", "images/east/test") + " --port 0" * (verb == "serve"))
            assert "untrained" not in ended.output


@pytest.mark.parametrize(("method", "other"), [("licfl", "pfedmac"), ("pfedmac", "licfl")])
def test_a_comparison_takes_the_same_owner_s_model_of_the_other_run(method, other):
    ran(method), ran(other)
    start = f"evaluate {method} images/south/test --owner south --json --against"
    found = json.loads(done(f"{start} {other}").stdout)
    assert found["other"]["sha256"] == quorate.evaluate(quorate.load(other, owner="south"), "images/south/test").sha256
    in_python = quorate.evaluate(quorate.load(method, owner="south"), "images/south/test", against=other)
    assert in_python.other.sha256 == found["other"]["sha256"]
    joint = json.loads(done(f"{start} {other} --against-variant all").stdout)
    assert joint["other"]["sha256"] != found["other"]["sha256"]
    refused = command(*shlex.split(f"{start} {method}")).exception
    assert "--against-owner east" in refused.hint and f"--against-variant {shared(method)}" in refused.hint
    with pytest.raises(ModelNotChosen):
        quorate.evaluate(quorate.load(method, owner="south"), "images/south/test", against=method)
    same_run = done(f"{start} {method} --against-variant {shared(method)}")
    assert json.loads(same_run.stdout)["other"]["sha256"] != found["sha256"]
    assert "--against-owner east" in same_run.stderr and "--owner" not in same_run.stderr


def test_a_comparison_takes_the_only_model_of_a_version_without_that_of_the_owner():
    ran("pfedmac")
    said = done(
        "evaluate pfedmac images/south/test --owner south --against pfedmac@0 --against-variant all"
    ).stderr.splitlines()
    (other,) = (line for line in said if "--against: this is" in line)
    assert "untrained" in other and "owner " not in other


@pytest.mark.usefixtures("without_programs")
def test_an_earlier_best_version_has_a_shared_model_and_no_personal_ones(monkeypatch):
    monkeypatch.setattr("quorate.orchestrator.engine.core.validation._is_clearly_above", lambda *_: True)
    assert ran("pfedmac", "level", lr=1e-9, gamma=0).details.best.version == 0
    assert "--best" not in done("report level").stdout
    assert "--owner" not in note(done("predict level images/east/test --best --variant all").stderr)
    done("export level --best --variant all --to level-export")
    assert not Path("level-export/clients").exists()
    with pytest.raises(ConfigError, match="last version only"):
        quorate.load("level", best=True, owner="east").predict([])


def test_the_variant_from_which_the_cohorts_began_is_called_untrained():
    ran("licfl")
    assert "untrained; it has no score" in quorate.load("licfl", variant="all").description


@pytest.mark.parametrize("method", ["licfl", "pfedmac"])
def test_nothing_uses_a_model_that_was_not_scored_unless_it_is_named(method):
    result, images = ran(method), "images/east/test"
    lines = [f"predict {method} {images}", f"evaluate {method} {images}", f"serve {method} --port 0"]
    lines += [f"export {method} --to unchosen", f"predict runs/{method}/adapter.safetensors {images}"]
    for line in lines:
        ended = command(*shlex.split(line))
        assert isinstance(ended.exception, ModelNotChosen), line
        assert "--owner east" in ended.exception.hint and f"--variant {shared(method)}" in ended.exception.hint
    calls = [lambda: result.predict(images), lambda: result.model, lambda: quorate.evaluate(method, images)]
    for call in (*calls, lambda: result.export("unchosen")):
        with pytest.raises(ModelNotChosen, match="owner='east"):
            call()
    assert not Path("unchosen").exists()


@pytest.mark.parametrize(("method", "has_owners"), [("licfl", False), ("pfedmac", True)])
@pytest.mark.usefixtures("without_programs")
def test_an_export_needs_a_choice_only_if_it_has_the_models_of_the_owners(method, has_owners):
    export = quorate.load(ran(method).name, variant=shared(method)).export(f"{method}-chosen")
    ended = command("predict", str(export), "images/east/test")
    assert isinstance(ended.exception, ModelNotChosen) == has_owners and bool(ended.stdout) != has_owners


@pytest.mark.parametrize("is_refitted", [True, False])
def test_a_model_that_was_refitted_after_its_test_says_so(is_refitted):
    asked = {"data": {"params": {"root": "painted"}, "partition": "by_domain"}, "model": "tiny", "method": "logistic"}
    asked["rounds"] = {"versions": 2}
    result = quorate.run(asked, use_all_labels=is_refitted, evaluate={"alone": False}, verbose=False)
    assert ("refitted" in done(f"predict {result.name} images/east/test").stderr) == is_refitted


@pytest.mark.usefixtures("without_programs")
def test_a_damaged_description_in_an_export_is_left_out():
    export = quorate.load(ran("local_only").name, variant="all").export("damaged")
    config = json.loads((file := export / "config.json").read_text())
    for text in (json.dumps(config | {"description": 3}), json.dumps(config | {"sha256": ""}), "[]", "{", "[" * 10**5):
        file.write_text(text)
        description = quorate.load(export).description
        assert "untrained" in description and "%" not in description
