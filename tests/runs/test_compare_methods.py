"""Methods are compared in one call: on the same images, under one round rule, and without repeating a run."""

import csv
import json
import sys
from pathlib import Path
from unittest.mock import Mock

import pytest
import yaml
from PIL import Image

import quorate
from quorate import ConfigError
from quorate.orchestrator.engine.loop import Loop
from quorate.orchestrator.experiment.preflight import read_owners
from quorate.orchestrator.launching import launcher
from quorate.reports.comparison_files import FILES
from quorate.reports.html.comparison_page import curves_of
from quorate.schemas.from_events.totals import Totals
from tests.support.api_experiments import TOY
from tests.support.product import Experiment, read_journal, settings
from tests.support.scenes import draw_scenes, scenes_experiment
from tests.support.site_federation import command
from tests.support.toys import paint

EXPERIMENT = {
    "name": "study",
    "data": {"params": {"root": "images"}, "partition": {"name": "iid", "params": {"clients": 4}}},
    "model": {"backbone": TOY},
    "method": "fedavg",
    "rounds": {"versions": 2},
    "evaluate": {"alone": False},
}
PLUGIN = """
from torch import nn
from quorate.plugin import Fit, LocalMethod, MethodProfile, Recipe

class Head(nn.Module):
    def __init__(self, setting):
        super().__init__()
        self.weight = nn.Parameter(setting.texts.clone())
    def forward(self, x):
        return 1 * x @ self.weight.T

class Mine(LocalMethod):
    profile = MethodProfile(settings={"evaluate.test_share": 0.4, "rounds.grace_s": 9.0, "rounds.min_updates": 2})
    class Params(Recipe):
        pass
    def build(self, setting, group, generator):
        return Head(setting)
    def local(self, setting, group, incoming):
        return Fit(self.restore(setting, group, incoming), self.params)
"""


@pytest.fixture(autouse=True)
def folder(tmp_path, monkeypatch):
    paint(tmp_path / "images")
    (tmp_path / "study.yaml").write_text(yaml.safe_dump(EXPERIMENT))
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("QUORATE_CACHE", str(tmp_path / "cache"))


@pytest.fixture
def plugin(monkeypatch):
    """Defines the class anew, as a notebook's cell does."""

    def define(source=PLUGIN):
        monkeypatch.setitem(sys.modules, "my_method", module := type(sys)("my_method"))
        exec(source, vars(module))
        return module.Mine

    return define


@pytest.fixture
def launched(monkeypatch):
    """The names of the runs that are started or continued."""
    names, launch = [], launcher.launch

    def noting(experiment, *, name, **options):
        names.append(name)
        return launch(experiment, name=name, **options)

    monkeypatch.setattr(launcher, "launch", noting)
    return names


def compare(methods, seeds=1, **changes):
    return quorate.compare(EXPERIMENT, methods=methods, seeds=seeds, verbose=False, **changes)


def conditions(run):
    """Each owner's test images, the digest that the run has recorded of them, and who was in each round."""
    events = read_journal(Path("runs", run))
    totals = Totals(events)
    stored = Experiment.from_stored(totals.started.experiment)
    owners = read_owners(stored, settings.read()).clients
    tested = {name: {owner.images.paths[i] for i in owner.parts.tested} for name, owner in owners.items()}
    rule = stored.rounds.model_dump(exclude={"tolerance", "min_updates", "server_lr"})
    return tested, totals.described.test_images, rule, {e.facts["counted"] for e in events if e.event == "closed"}


def test_all_methods_get_the_same_owners_test_images_and_rounds(plugin):
    methods = ["fedavg", "logistic", plugin()]
    alone = [conditions(quorate.run(EXPERIMENT, method=method, verbose=False).name) for method in methods]
    assert len({digest for _, digest, *_ in alone}) == 3, "alone, each brings its own split"
    found = compare(methods, seeds=[0, 5])
    by_seed = [[conditions(row["run"]) for row in found.runs if row["seed"] == seed] for seed in (0, 5)]
    for first, *others in by_seed:
        assert others == [first, first]
        assert first[2]["quorum"] == 4 and first[3] == {4}
    assert by_seed[0][0][0] != by_seed[1][0][0]
    assert [(row["name"], row["seeds"]) for row in found.groups] == [("fedavg", 2), ("logistic", 2), ("Mine", 2)]
    assert all(row["headline_low"] < row["headline"] < row["headline_high"] for row in found.differences)


def test_baselines_and_parameters_are_compared_under_a_written_rule():
    methods = ["fedavg", {"name": "fedavg", "params": {"epochs": 3}}, "zero_shot", "centralised", "gda"]
    found = compare(methods, rounds={"quorum": 3})
    assert [row["name"] for row in found.differences] == ["fedavg epochs=3", "zero_shot", "centralised", "gda"]
    assert found.groups[0]["rounds"] == found.groups[4]["rounds"] == "3 of 4"


@pytest.mark.parametrize(
    ("methods", "changes", "facts"),
    [
        (["fedavg", "logistic"], {"evaluate": {"test_share": 0.3}}, "logistic.*test_share.*validation images"),
        (["logistic", "fedavg"], {"use_all_labels": True}, "fedavg.*use_all_labels"),
        (["fedavg", "gda"], {"rounds": {"max_staleness": 2}}, "rounds.quorum.*3 with fedavg.*4 with gda"),
        (["fedavg", "feddf"], {}, "feddf.*public images"),
        (["fedavg", "fedavgg"], {}, "fedavgg"),
        (["fedavg", "fedavg"], {}, "fedavg.*twice"),
        (["fedavg", 3], {}, "'3' is no method"),
        ([], {}, "at least one method"),
        (["fedavg"], {"seeds": 0}, "seeds"),
        (["fedavg"], {"seeds": 10**9}, "seeds"),
        (["fedavg"], {"seeds": [1, 1]}, "different seeds"),
        (["fedavg"], {"seeds": "0..2"}, "list of seeds"),
        (["fedavg"], {"seed": 1}, "seeds"),
        (["fedavg"], {"data": None, "sites": ["north", "south"]}, "simulation"),
        (None, {}, "methods"),
    ],
)
def test_what_cannot_be_compared_is_refused_before_the_first_run(methods, changes, facts, launched):
    with pytest.raises(ConfigError, match=facts):
        compare(methods, **changes)
    assert not launched


def test_the_same_call_continues_after_an_interruption(launched, monkeypatch):
    launch = launcher.launch

    def stop(progress):
        if progress.version == 1:
            raise KeyboardInterrupt

    with monkeypatch.context() as patch, pytest.raises(KeyboardInterrupt, match="same call"):
        patch.setattr(launcher, "launch", lambda e, **given: launch(e, **given, callback=stop if e.seed else None))
        compare(["fedavg"], seeds=3)
    finished, interrupted = launched
    found = compare(["fedavg"], seeds=3)
    assert [row["run"] for row in found.runs] == [finished, *launched[2:]] and launched[2] == interrupted
    assert compare(["fedavg"], seeds=3).groups == found.groups and len(launched) == 4


def test_a_run_is_repeated_if_its_settings_images_labels_or_code_have_changed(plugin, launched):
    def repeated(source=PLUGIN, **changes):
        launched.clear()
        compare(["zero_shot", plugin(source)], **changes)
        return [name.split("-")[1] for name in launched]

    assert repeated() == ["zero_shot", "Mine"]
    assert repeated("# a comment\n" + PLUGIN) == []
    assert repeated(PLUGIN.replace("return 1 *", "return -1 *")) == ["Mine"]
    assert repeated(rounds={"versions": 1}) == ["Mine"]
    Image.new("RGB", (16, 16), "red").save("images/flat/amber/000.png")
    assert repeated() == ["zero_shot", "Mine"]
    Path("images/flat/amber/009.png").rename("images/flat/blue/0.png")  # the order of the files stays
    assert repeated() == ["zero_shot", "Mine"]


def test_runs_of_an_edited_plugin_are_not_averaged(plugin):
    sources = (PLUGIN, PLUGIN, PLUGIN.replace("return 1 *", "return -1 *"))
    runs = [quorate.run(EXPERIMENT, method=plugin(text), seed=seed, verbose=False) for seed, text in enumerate(sources)]
    found = quorate.compare(runs)
    assert [row["seeds"] for row in found.groups] == [2, 1]
    assert any("my_method:Mine" in note for note in found.notes)
    assert (
        len({(run.folder / "experiment.yaml").read_text().replace(f"seed: {n}", "") for n, run in enumerate(runs)}) == 1
    )


def test_a_run_whose_plugin_was_edited_before_it_resumed_is_not_averaged(plugin, monkeypatch):
    def interrupted(name, seed, then):
        with monkeypatch.context() as patch:
            patch.setattr(Loop, "run_to_end", Mock(side_effect=KeyboardInterrupt))
            with pytest.raises(KeyboardInterrupt):
                quorate.run(EXPERIMENT, method=plugin(), name=name, seed=seed, verbose=False)
        plugin(then)
        assert command("run", "--resume", name).exit_code == 0

    quorate.run(EXPERIMENT, method=plugin(), name="whole", verbose=False)
    interrupted("same", 1, PLUGIN)
    interrupted("edited", 2, PLUGIN.replace("return 1 *", "return -1 *"))
    found = quorate.compare(["whole", "same", "edited"])
    assert [row["seeds"] for row in found.groups] == [2, 1]
    assert any("my_method:Mine" in note for note in found.notes)
    assert command("audit", "edited").exit_code == 0


def test_a_bare_number_of_seeds_is_refused_with_both_of_its_meanings():
    error = command("compare", "study.yaml", "--method", "fedavg", "--seeds", "3").exception
    assert isinstance(error, ConfigError) and "0..2" in error.hint and "3..3" in error.hint
    assert not Path("runs").exists()


def test_the_command_runs_the_methods_and_prints_their_difference():
    done = command(
        "compare", "study.yaml", "--method", "fedavg", "--method", "{name: zero_shot}", "--seeds", "0", "--json"
    )
    assert done.exit_code == 0, done.exception
    found = json.loads(done.stdout)
    assert [(run["seed"], run["status"]) for run in found["runs"]] == 2 * [(0, "finished")]
    trained, untrained = (run["headline"]["score"]["value"] for run in found["runs"])
    assert found["differences"][0]["estimates"]["headline"]["mean"] == pytest.approx(untrained - trained)


@pytest.mark.parametrize(
    "words", [["study.yaml"], ["study.yaml", "--seeds", "2"], ["study.yaml", "fedavg", "--method", "fedclip"]]
)
def test_an_experiment_needs_the_flag_for_each_method(words):
    error = command("compare", *words).exception
    assert isinstance(error, ConfigError) and "--method" in str(error)


def test_a_failed_run_does_not_count_and_ends_the_command_with_1():
    words = ("--method", "zero_shot", "--method", "fedavg", "--seeds", "4..4", "--set", "simulate={dropout: 0.999}")
    done = command("compare", "study.yaml", *words, "--json", "--to", "results")
    found = json.loads(done.stdout)
    assert done.exit_code == 1 and [run["status"] for run in found["runs"]] == ["finished", "failed"]
    assert found["groups"][1]["estimates"] == {} and not found["differences"]


def test_the_files_have_the_tables_and_curves_of_both_tests():
    paint(Path("central"), domains=("flat", "noisy", "striped", "other"), per_class=12)
    central = {"test": {"name": "folder", "params": {"root": "central/other"}}}
    found = compare(["fedavg", "logistic"], seeds=2, data=central)
    assert [path.name for path in found.save("results")] == list(FILES)
    assert sorted(path.name for path in Path("results").iterdir()) == sorted(FILES)
    rows = list(csv.DictReader(Path("results/table.csv").read_text().splitlines()))
    for row, group in zip(rows, 2 * found.groups, strict=True):
        assert (row["method"], float(row["score"])) == (group["name"], pytest.approx(group[row["test"]], abs=1e-6))
        assert int(row["images"]) == group[f"{row['test']}_images"]
    assert [row["test"] for row in rows] == 2 * ["central_test"] + 2 * ["headline"]
    assert Path("results/table.tex").read_text().count(r"\begin{tabular}") == 2
    with Image.open("results/curves.png") as picture:
        assert {(0x00, 0x72, 0xB2), (0xD5, 0x5E, 0x00)} <= {c for _, c in picture.convert("RGB").getcolors(2**24)}
    assert b"/FontFile2" in Path("results/curves.pdf").read_bytes(), "the names are text in a real font"
    page = Path("results/comparison.html").read_text()
    assert page.index("<table") < page.index("Note:") < page.index("<svg")


@pytest.mark.parametrize(("objective", "measure"), [("multi_label", "AUC"), ("captions", "recall")])
def test_several_labels_and_captions_are_compared_by_their_own_measure(objective, measure):
    experiment = scenes_experiment(draw_scenes(Path.cwd(), 96), objective, versions=2)
    changes = {"evaluate": {"alone": False}, "verbose": False}
    found = quorate.compare(experiment, methods=["zero_shot", "fedavg"], seeds=1, **changes)
    found.save("results")
    rows = list(csv.DictReader(Path("results/table.csv").read_text().splitlines()))
    headlines = [quorate.load(row["run"]).details.headline for row in found.runs]
    assert [(row["measure"], float(row["score"])) for row in rows] == [
        (measure, pytest.approx(headline.value, abs=1e-6)) for headline in headlines
    ]
    first_plot, *_ = curves_of(found._found, found._journals).values()
    trained = found.runs[1]
    assert first_plot[trained["run"]][2] == pytest.approx(trained["headline" if measure == "AUC" else "recall"])


def test_a_recall_among_each_owner_s_images_is_not_set_against_one_among_all():
    experiment = scenes_experiment(draw_scenes(Path.cwd(), 96), "captions", versions=1)
    found = quorate.compare(experiment, methods=["zero_shot", "local_only"], seeds=1, verbose=False)
    assert all("headline" in row for row in found.groups) and not found.differences
    assert any("recall of local_only" in note for note in found.notes)


def test_a_folder_that_cannot_be_made_is_refused_before_the_first_run(launched):
    error = command("compare", "study.yaml", "--method", "fedavg", "--seeds", "0", "--to", "study.yaml/x").exception
    assert isinstance(error, ConfigError) and "study.yaml/x" in str(error) and not launched
