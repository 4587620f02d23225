"""`cca` at sites, in virtual time: slow and dead sites, masks, policies, and what `init` chooses for captions."""

from math import inf
from pathlib import Path
from statistics import fmean

import pytest
import torch
from safetensors.torch import load_file

import quorate
from quorate import ConfigError
from quorate.discovery.show.joint_experiment import joint_experiment
from quorate.infra.terminal.formatting import percent
from quorate.learning.linear import cca
from quorate.learning.methods.cca import GAINS, TRAIN, VAL, Cca
from tests.support.four_sites import FOUR
from tests.support.hospitals import JOINT_ONLY, Federation, Trouble
from tests.support.objectives import command
from tests.support.product import Stop, plan, read, run_document
from tests.support.scenes import draw_scenes
from tests.support.sum_observer import Observer


@pytest.fixture(scope="module")
def table(tmp_path_factory):
    """Beside it, each site has a table of 40 training, 20 validation and 20 test images."""
    whole = draw_scenes(tmp_path_factory.mktemp("scenes"), 320)
    title, *rows = (",".join(line.split(",")[::2]) for line in whole.read_text().splitlines())
    for number, site in enumerate(FOUR):
        whole.with_stem(site).write_text("\n".join([title, *rows[80 * number : 80 * (number + 1)]]))
    return whole


def federation(table, root):
    params = {site: {"file": str(table.with_stem(site)), "columns": {"caption": "caption"}} for site in FOUR}
    settings = {site: {"data": {"name": "csv", "params": params[site]}} for site in FOUR}
    return Federation(root, table.parent, settings=settings, cache=table.with_name("cache"))


@pytest.fixture
def sites(table, tmp_path):
    return federation(table, tmp_path)


def watch_sums(monkeypatch):
    """The server's sums after each merge."""
    found, merge = [], Cca.merge

    def merging(*arguments):
        state = merge(*arguments)
        found.append({name: state.server[name] for name in (TRAIN, VAL, GAINS)})
        return state

    monkeypatch.setattr(Cca, "merge", merging)
    return found


@pytest.fixture
def sums(monkeypatch):
    return watch_sums(monkeypatch)


@pytest.fixture(scope="module")
def healthy(table, tmp_path_factory):
    """The report and the last sums of a run without troubles, and with all defaults."""
    with pytest.MonkeyPatch.context() as patch:
        sums = watch_sums(patch)
        return federation(table, tmp_path_factory.mktemp("healthy")).run(joint(evaluate={})).report, sums[-1]


def joint(**changes):
    document = {"sites": FOUR, "model": "tiny", "method": "cca", "objective": "captions", "evaluate": JOINT_ONLY}
    return read(document | changes, "r", {})


def test_two_rounds_beat_zero_shot(healthy):
    report, sums = healthy
    assert (report.status, report.reason, report.version) == ("finished", Stop.SETTLED.words(), 2)
    assert (sums[TRAIN][-1], sums[VAL][-1], sums[GAINS][0, 0]) == (160, 80, 80)
    assert report.accuracy.mean > fmean(report.accuracy.zero_shot.values()) + 0.05


@pytest.mark.parametrize(("trouble", "masks"), [("slow", False), ("late", True), ("restart", True)])
def test_a_delay_changes_nothing(healthy, sites, sums, masks, trouble):
    experiment = joint(secure_aggregation=masks)
    if trouble == "restart":
        sites.stop_at(experiment, 1)
    elif trouble == "late":
        sites.troubles = [Trouble("west", "train", seconds=10)]
    else:
        sites.seconds = {"west": 20}
    report = sites.run(experiment).report
    assert report.reason == Stop.SETTLED.words() and report.version <= (2 if masks else 5)
    torch.testing.assert_close(sums[-1], healthy[1], atol=1e-5, rtol=1e-5)


def test_the_pairs_of_a_site_that_dies_after_round_1_stay_in_the_model(sites, sums):
    sites.troubles = [Trouble("south", "train", 1, inf)]
    assert sites.run(joint()).report.status == "finished"
    assert (sums[-1][TRAIN][-1], sums[-1][GAINS][0, 0]) == (160, 60)


def test_masked_moments_are_summed_once_and_every_sum_has_the_slow_site(sites, monkeypatch):
    observer, sites.seconds = Observer(monkeypatch), {"west": 20}
    sites.run(joint(secure_aggregation=True))
    assert [{owner for owner, _ in keys} for keys in observer.sums] == [set(FOUR)] * 2
    assert observer.sums_with(TRAIN) == observer.sums_with(VAL) == observer.sums[:1]
    assert observer.exposed() == set()


def test_a_site_that_keeps_its_validation_images_out_of_sums_sends_none(sites):
    sites.settings["west"]["policy"] = {"cross_validation": False}
    report = sites.run(joint()).report
    assert "validation images" in report.model_dump_json()
    assert {task.kind for site, task in sites.done if site == "west"} == {"describe"}


def test_privacy_and_patience_are_refused_and_a_single_version_is_warned_of():
    with pytest.raises(ConfigError, match="fedavg"):
        plan(joint(privacy={"epsilon": 3, "unit": "client"}))
    with pytest.raises(ConfigError, match="patience"):
        plan(joint(evaluate={"patience": 1, "every": 1}))
    assert any("learns nothing" in warning for warning in plan(joint(rounds={"versions": 1})).warnings)


@pytest.mark.parametrize("chosen", [None, 0])
def test_the_result_says_if_zero_shot_has_stayed(table, tmp_path, monkeypatch, chosen):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(cca, "choose", lambda _: chosen)
    command("init", str(table.with_stem("west")), "--backbone", "tiny", "--to", "e.yaml")
    assert ("scores of zero-shot" in " ".join(command("run", "e.yaml").split())) == (chosen is None)


def test_no_file_of_a_model_that_stays_zero_shot_has_learned_anything(table, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(cca, "choose", lambda _: None)
    result = quorate.run(quorate.init(table.with_stem("west"), backbone="tiny"), verbose=False)
    result.export("exported")
    files = [*Path("runs").glob("*/*.safetensors"), Path("exported/adapter.safetensors")]
    assert len(files) > 1 and not any(tensor.any() for file in files for tensor in load_file(file).values())


def test_a_site_with_very_few_test_images_is_named_beside_the_recall_of_the_others(healthy, sites, table):
    title, *rows = table.with_stem("east").read_text().splitlines()
    few = table.with_stem("few")
    few.write_text("\n".join([title, *rows[:12]]))
    assert not [said for said in run_document.worries(healthy[0]) if "east" in said]
    sites.settings["east"]["data"]["params"]["file"] = str(few)
    report = sites.run(joint()).report
    others = fmean(own.final["mean"].value for name, own in report.retrieval.owners.items() if name != "east")
    (said,) = (said for said in run_document.worries(report) if "east" in said)
    assert "too high" in said and percent(others) in said


@pytest.mark.parametrize("masks", [False, True])
def test_init_chooses_it_for_sites_with_captions(masks):
    _, experiment = joint_experiment("joint", FOUR, None, masks=masks, objective="captions")
    assert (experiment.method.name, experiment.model.inner_blocks) == ("cca", True)


@pytest.mark.parametrize(("options", "method"), [({}, "cca"), ({"method": "fedavg"}, "fedavg")])
def test_init_in_python_chooses_it_unless_a_method_is_named(table, options, method):
    assert quorate.init(table.with_stem("west"), backbone="tiny", **options)["method"]["name"] == method


@pytest.mark.parametrize(
    ("changes", "params", "lr"),
    [
        ({}, {}, 3e-4),
        ({}, {"lr": 0.1}, 0.1),
        ({}, {"optimiser": "sgd"}, None),
        ({}, {"adapter": "gate"}, None),
        ({"objective": "single_label"}, {}, None),
    ],
)
def test_fedavg_has_a_learning_rate_for_captions(changes, params, lr):
    assert joint(method={"name": "fedavg", "params": params}, **changes).method.params.get("lr") == lr


@pytest.mark.parametrize(("policy", "fact"), [("", "1,900"), ("methods: [fedavg]", "does not allow cca")])
def test_a_site_is_told_what_the_sums_reveal(table, tmp_path, policy, fact):
    data = {"name": "csv", "params": {"file": str(table.with_stem("west")), "columns": {"caption": "caption"}}}
    (tmp_path / "site.yaml").write_text(f"data: {data}\npolicy: {{protection: none, {policy}}}\n")
    said = " ".join(command("check", str(tmp_path / "site.yaml")).split())
    assert "pick its caption" in said and fact in said and "logistic" not in said
