"""Every way to use a model finds the same one under a name, and gets the same answers from it."""

import json
import shutil
from dataclasses import dataclass, field
from itertools import combinations
from pathlib import Path

import pytest
from starlette.testclient import TestClient

import quorate
from quorate import ConfigError
from quorate.cli import serve
from quorate.infra.formats.safetensors_header import read_metadata
from quorate.orchestrator.storage import snapshots
from quorate.use.scoring.at_sites import experiment_for
from tests.support import exporting
from tests.support.embedded import stopped
from tests.support.mini_clip import save_with_inner_blocks
from tests.support.product import Wanted, read, run_folder
from tests.support.site_federation import Federation, command
from tests.support.toys import experiment, paint

TINY = {"backbone": {"name": "tiny"}}
ADAPTERS = {
    "gates": {"adapter": "gate", "clients": ["flat-0"]},
    "heads": {"adapter": "linear", "clients": ["noisy-0", "striped"]},
}
FLAGS = {"site": "--data", "client": "--owner", "group": "--variant"}


@dataclass(frozen=True)
class Name:
    """A name with the options of `quorate.load`."""

    name: str
    options: dict = field(default_factory=dict)

    def __str__(self):
        return " ".join(self.words)

    @property
    def words(self):
        words = [self.name]
        for option, value in self.options.items():
            flag = FLAGS.get(option, f"--{option}")
            words += [flag] if value is True else [flag, str(value)]
        return words


MODELS = {
    "last": [
        *map(Name, ("joint", "joint/", "runs/joint", "runs/joint/adapter.safetensors", "joint@12")),
        *map(Name, ("exported", "./exported", "exported@12", "exported/adapter.safetensors", "lone.safetensors")),
    ],
    "best": [Name("joint", {"best": True}), *map(Name, ("joint@best", "runs/joint/best.safetensors"))],
    "earlier": [Name("joint", {"version": 0}), Name("joint@0"), Name("runs/joint@0")],
    "visitors": [*(Name(name, {"group": "visitors"}) for name in ("joint", "exported")), Name("exported/visitors")],
    "blended": [Name("joint", {"client": "flat-0"})],
    "personal": [Name("alone", {"client": "flat-0"}), Name("each", {"client": "flat-0"}), Name("each/clients/flat-0")],
    "group": [Name("mixed", {"group": "heads"}), Name("mixed", {"client": "noisy-0"})],
    "adapted": [Name("adapted"), Name("adapted/adapter.safetensors")],
    "unfinished": [Name("r"), Name("runs/r"), Name("r@2")],
    "at a site": [Name("kept", {"site": "north/site.yaml"}), Name("kept@2", {"site": "north/site.yaml"})],
}  # fmt: skip
"""The names of each kind of model."""
NAMES = [pytest.param(kind, name, id=str(name)) for kind, names in MODELS.items() for name in names]


def asked(versions=12, **changes):
    rounds = {"versions": versions, "in_flight": 2, "quorum": 2, "floor": 2, "max_staleness": 0, "tolerance": None}
    return experiment(Path("images").absolute(), rounds=rounds, **{"model": TINY} | changes)


def logistic(versions=12, **changes):
    """It keeps its validation images, so that it has a best version."""
    backbone = {"name": "open_clip", "params": {"weights": str(Path("vit").absolute())}}
    return asked(versions, method={"name": "logistic"}, model={"backbone": backbone}, use_all_labels=False, **changes)


@pytest.fixture(scope="module", autouse=True)
def folder(tmp_path_factory):
    """A folder with a model of each kind, and the labelled images `new`."""
    with pytest.MonkeyPatch.context() as patch:
        patch.chdir(folder := tmp_path_factory.mktemp("models"))
        patch.setenv("QUORATE_BLOBS", f"file:{folder / 'store' / 'blobs'}")
        save_with_inner_blocks(folder / "vit")
        paint(folder / "images")
        paint(folder / "new", domains=("striped",), per_class=2)
        joint = quorate.run(logistic(evaluate={"personal": True, "every": 1}), name="joint", verbose=False)
        joint.export("exported")
        quorate.adapt("exported", folder / "images" / "noisy", to="adapted", verbose=False)
        shutil.copy(joint.adapter_file, "lone.safetensors")
        quorate.run(asked(1, method={"name": "local_only"}), name="alone", verbose=False)
        quorate.load("alone", variant="all").export("each")
        feddf = {"name": "feddf", "params": {"adapters": ADAPTERS}}
        public = {"name": "folder", "params": {"root": str(folder / "new")}}
        quorate.run(asked(1, method=feddf, public=public), name="mixed", verbose=False)
        stopped(asked(9), folder / "store", 2)
        Federation(folder).run("kept", model=TINY)
        yield folder


def printed(*words):
    done = command(*words)
    assert done.exit_code == 0, done.exception
    return json.loads(done.stdout) if "--json" in words else done.stdout


def refusal(*words):
    error = command(*words).exception
    assert isinstance(error, ConfigError), error
    return str(error)


def files():
    return sorted(Path("new").rglob("*.png"))


def probabilities(answers):
    """Those of all answers in one list, by the names of the classes."""
    ranked = [sorted(answer["top"], key=lambda one: one["class"]) for answer in answers]
    return [one["probability"] for top in ranked for one in top]


def loaded(model):
    return model.predict_proba(files()).flatten().tolist()


def close_to(values):
    return pytest.approx(values, abs=1e-5)


def predicted(name):
    """The hash of the model that `quorate predict` takes, and its probabilities for the new images."""
    found = printed("predict", *name.words, *map(str, files()), "--json")
    return found["sha256"], probabilities(found["images"])


def served(name, monkeypatch):
    """As `predicted`, for the application that `quorate serve` would listen with."""
    answers = []

    class Server:
        def __init__(self, app):
            self.app = app

        def run(self, sockets):
            with TestClient(self.app, base_url="http://localhost") as client:
                answers.extend(client.post("/predict", content=file.read_bytes()).json() for file in files())

    monkeypatch.setattr(serve, "make_server", Server)
    printed("serve", *name.words, "--port", "0")
    return answers[0]["sha256"], probabilities(answers)


@pytest.fixture(scope="module")
def expected():
    return {kind: predicted(names[0]) for kind, names in MODELS.items()}


def test_the_kinds_are_different_models_and_the_versions_are_those_of_their_run(expected):
    assert len({sha256 for sha256, _ in expected.values()}) == len(MODELS)
    alike = [(a, b) for a, b in combinations(expected, 2) if expected[a][1] == close_to(expected[b][1])]
    assert alike in ([], [("last", "visitors")])  # the owners get the model for visitors if that is no worse
    assert expected["last"][0] == json.loads(Path("runs/joint/report.json").read_text())["adapter_sha256"]
    assert expected["best"][0] == json.loads(read_metadata(Path("runs/joint/best.safetensors"))["sha256"])
    assert expected["unfinished"][0] == quorate.run(asked(2), verbose=False).details.adapter_sha256


@pytest.mark.parametrize(("kind", "name"), NAMES)
def test_every_command_and_python_give_the_same_answers(kind, name, expected, monkeypatch):
    sha256, rows = expected[kind]
    assert predicted(name) == (sha256, close_to(rows))
    assert served(name, monkeypatch) == (sha256, close_to(rows))

    model = quorate.load(name.name, **name.options)
    assert loaded(model) == close_to(rows)

    right = [answer == file.parent.name for answer, file in zip(model.predict(files()), files(), strict=True)]
    scored = printed("evaluate", *name.words, "new", "--json")
    assert (scored["sha256"], scored["scores"]["accuracy"]["value"]) == (sha256, sum(right) / len(right))
    assert quorate.evaluate(model, "new").sha256 == sha256
    if not name.options:
        assert quorate.evaluate("joint", "new", against=name.name).other.sha256 == sha256
        assert printed("evaluate", "joint", "new", "--against", name.name, "--json")["other"]["sha256"] == sha256


@pytest.mark.parametrize(
    "kind", ["best", "earlier", "visitors", "blended", "group", "adapted", "unfinished", "at a site"]
)
def test_an_export_holds_the_model_that_its_options_name(kind, expected, tmp_path):
    printed("export", *MODELS[kind][0].words, "--to", str(tmp_path / "export"))
    sha256, rows = expected[kind]
    assert predicted(Name(str(tmp_path / "export")))[0] == sha256
    assert loaded(quorate.load(tmp_path / "export")) == close_to(rows)


def started_from(name):
    """The hash of the model that an experiment with this `start_from` begins with."""
    file = read(logistic(0), None, {"start_from": name}).start_from
    return json.loads(read_metadata(Path(file))["sha256"])


@pytest.mark.parametrize("kind", ["last", "best", "earlier"])
def test_start_from_and_an_evaluation_at_sites_take_the_same_model(kind, expected):
    for name in MODELS[kind]:
        file = experiment_for(Wanted(name.name, **name.options), ["north"]).start_from
        assert json.loads(read_metadata(Path(file))["sha256"]) == expected[kind][0], name
        assert name.options or started_from(name.name) == expected[kind][0], name


def test_start_from_takes_what_the_site_in_this_folder_has_kept(expected, monkeypatch):
    monkeypatch.chdir("north")
    assert started_from("kept") == expected["at a site"][0]


def test_an_export_knows_its_model_and_says_where_the_scores_are():
    model = quorate.load("exported")
    assert (model.name, model.version, model.classes) == ("joint", 12, ("amber", "blue", "green"))
    assert model.adapter_file == Path("exported/adapter.safetensors").absolute()
    assert "version 12" in repr(model) and "version 12" in model._repr_html_()
    for score in ("accuracy", "details", "history", "clients", "verdicts", "best"):
        with pytest.raises(ConfigError, match="load its run, runs/joint"):
            getattr(model, score)
    for call in (model.report, lambda: quorate.compare([model])):
        with pytest.raises(ConfigError, match="load its run, runs/joint"):
            call()
    for other in (["lone.safetensors"], ["exported", "--variant", "visitors"]):
        assert "export its run, runs/joint" in refusal("export", *other, "--to", "again")
    for option in (["--best"], ["--version", "10"]):
        assert "holds only version 12" in refusal("predict", "exported", "new", *option)


def test_a_loaded_export_notices_that_it_was_replaced(tmp_path):
    model = quorate.load(shutil.copy("lone.safetensors", tmp_path))
    shutil.copy("runs/joint/best.safetensors", tmp_path / "lone.safetensors")
    with pytest.raises(ConfigError, match="whose files have been replaced"):
        model.predict(files())


@pytest.fixture
def namesake(request):
    """Copies a model into the folder with this name, for one test."""

    def copy(name, file):
        Path(name).mkdir()
        request.addfinalizer(lambda: shutil.rmtree(name))
        shutil.copy(file, Path(name, run_folder.ADAPTER))

    return copy


@pytest.mark.parametrize(
    ("kind", "name"), [("last", Name("joint")), *((kind, MODELS[kind][0]) for kind in ("unfinished", "at a site"))]
)
def test_a_name_with_two_meanings_is_refused_and_each_can_be_named(kind, name, expected, namesake):
    namesake(name.name, "runs/joint/best.safetensors")
    cure = f"write ./{name.name} for the path, or runs/{name.name} for the run"
    for first, *rest in (("predict", "new"), ("evaluate", "new"), ("serve", "--port", "0"), ("export", "--to", "out")):
        assert cure in refusal(first, *name.words, *rest)
    with pytest.raises(ConfigError, match=cure):
        quorate.load(name.name, **name.options)
    assert predicted(Name(f"./{name.name}", name.options))[0] == expected["best"][0]
    assert predicted(Name(f"runs/{name.name}", name.options))[0] == expected[kind][0]


def test_start_from_and_the_functions_of_earlier_releases_refuse_it_too(expected, namesake):
    namesake("joint", "runs/joint/best.safetensors")
    for call in (started_from, lambda name: run_folder.find_adapter(Path(name))):
        with pytest.raises(ConfigError, match="both a path and a run"):
            call("joint")
    assert (started_from("./joint"), started_from("runs/joint")) == (expected["best"][0], expected["last"][0])


def test_what_only_takes_runs_is_not_disturbed_by_an_export_of_that_name(expected, namesake, tmp_path):
    namesake("joint", "runs/joint/best.safetensors")
    exporting.export("joint", tmp_path / "export")
    assert predicted(Name(str(tmp_path / "export")))[0] == expected["last"][0]
    assert "joint" in str(quorate.compare(["joint"]))
    assert "wrote" in command("report", "joint", "--html", "--pictures", "new").stderr


def test_export_copies_the_path_if_the_name_is_written_as_one(expected, request, tmp_path):
    shutil.copytree("adapted", "joint")
    request.addfinalizer(lambda: shutil.rmtree("joint"))
    printed("export", "./joint", "--to", str(tmp_path / "export"))
    assert predicted(Name(str(tmp_path / "export")))[0] == expected["adapted"][0]


def test_the_export_of_another_run_does_not_supply_a_version_that_the_run_lacks(namesake):
    namesake("alone", "exported/adapter.safetensors")
    assert "both a path and a run" in refusal("predict", "alone@12", "new")


def test_the_export_of_a_client_is_that_client_s_model_in_the_run(expected, namesake):
    namesake("alone", "each/clients/flat-0/adapter.safetensors")
    assert predicted(Name("alone", {"client": "flat-0"}))[0] == expected["personal"][0]
    for options in ([], ["--owner", "noisy-0"]):
        assert "both a path and a run" in refusal("predict", "alone", "new", *options)


def test_a_damaged_export_with_the_name_of_a_run_is_called_damaged(namesake):
    namesake("joint", "exported/adapter.safetensors")
    Path("joint/adapter.safetensors").write_bytes(Path("lone.safetensors").read_bytes()[:-9])
    assert "joint/adapter.safetensors is not an adapter" in refusal("predict", "joint", "new")


def test_an_export_with_the_name_of_its_run_lends_it_the_backbone(expected, request):
    Path("vit").rename("gone")
    request.addfinalizer(lambda: Path("gone").rename("vit"))
    Path("exported").rename("joint")
    request.addfinalizer(lambda: Path("joint").rename("exported"))
    assert predicted(Name("joint"))[1] == close_to(expected["last"][1])


def test_a_name_has_one_meaning_if_the_models_are_equal_or_only_one_has_the_version(expected, namesake):
    namesake("joint", "exported/adapter.safetensors")
    assert quorate.load("joint").accuracy is not None
    for kind in ("last", "best", "earlier", "visitors"):
        assert predicted(MODELS[kind][0])[0] == expected[kind][0]


def test_a_file_that_is_no_adapter_does_not_hide_a_run(expected, request):
    Path("joint").write_text("notes")
    request.addfinalizer(Path("joint").unlink)
    assert predicted(Name("joint"))[0] == expected["last"][0]
    shutil.copy("runs/joint/best.safetensors", "joint")
    assert "both a path and a run" in refusal("predict", "joint", "new")


def test_an_s3_is_not_asked_about_an_export(expected, monkeypatch):
    monkeypatch.setenv("QUORATE_BLOBS", "http://127.0.0.1:1/bucket")
    monkeypatch.setattr(snapshots, "connect_blobs", lambda *_: pytest.fail("the store was asked"))
    assert predicted(Name("exported"))[0] == expected["last"][0]


@pytest.mark.parametrize("name", ["nothing", "new", "@best", "../exported"])
def test_a_name_without_a_model_gets_the_same_message_everywhere(name):
    cause = f"there is no run, export or adapter file '{name}'"
    for first, *rest in (("predict", "new"), ("evaluate", "new"), ("serve", "--port", "0"), ("export", "--to", "out")):
        assert cause in refusal(first, name, *rest)
    for call in (quorate.load, started_from):
        with pytest.raises(ConfigError, match=cause):
            call(name)
