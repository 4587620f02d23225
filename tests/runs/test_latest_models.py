"""With `rounds.keep_latest`, a slow owner's latest model stays in every mean. In virtual time."""

from math import inf

import pytest
import torch

from quorate import ConfigError
from quorate.discovery.show.joint_experiment import joint_experiment
from quorate.infra import plugins
from quorate.learning.method import Sum
from quorate.learning.methods.licfl import Licfl
from quorate.orchestrator.experiment.plugin_list import FAMILIES
from quorate.orchestrator.experiment.straggler_policy import about_slow_sites
from quorate.plugin import Choice, Cosine, Frozen, Method, Update
from tests.support import hospitals
from tests.support.hospitals import BACKBONE, SITES, Federation, Trouble, assert_sites_survive_crashes, painted
from tests.support.product import plan, read
from tests.support.small_runs import events

ROUNDS = {"versions": 8, "min_updates": 1, "keep_latest": True}
SLOW = {"south": 25}
HALFWAY = "tests.runs.test_latest_models:Halfway"
OWN_FOLD = "tests.runs.test_latest_models:OwnFold"
GOALS = {"east": 0.0, "north": 30.0, "south": 90.0}


class Halfway(Method):
    """The model is one number, and each owner moves it halfway to a goal of its own."""

    class Params(Frozen):
        pass

    def build(self, setting, group, generator):
        model = Cosine(setting.texts, setting.scale)
        model.register_buffer("x", torch.zeros(1))
        return model

    def train(self, client):
        return Update({"x": (GOALS[client.name] - client.incoming["x"]) / 2}, weight=1.0)


class OwnFold(Halfway):
    """Adds the updates up, so each must count once."""

    def fold(self, aggregator, state, group):
        return Sum()


def joint(rounds=ROUNDS, method="fedclip", **changes):
    document = {"sites": SITES, "model": BACKBONE, "method": method, "rounds": rounds, "evaluate": {"alone": False}}
    return read(document | changes, "r", {})


def stand_ins(outcome):
    return [e.facts.get("stand_ins", []) for e in events(outcome.events, "closed")]


@pytest.fixture(scope="module")
def images(tmp_path_factory):
    return painted(tmp_path_factory.mktemp("images"))


@pytest.fixture
def sites(images, tmp_path, monkeypatch):
    monkeypatch.setattr(hospitals, "PLUGINS", (BACKBONE, HALFWAY, OWN_FOLD))
    return Federation(tmp_path, images, seconds=dict(SLOW))


def test_each_version_is_the_mean_of_the_owners_latest_models(sites):
    sites.seconds = {"east": 1, "north": 1, "south": 2.4}
    outcome = sites.run(joint(ROUNDS | {"grace_s": 0}, method=HALFWAY))
    x, models, absent = [0.0], {}, []
    for closed in events(outcome.events, "closed"):
        bases = dict(closed.facts["updates"])
        models |= {name: (x[base] + GOALS[name]) / 2 for name, base in bases.items()}
        x.append(sum(models.values()) / len(models))
        absent.append(sorted(models.keys() - bases.keys()))
    assert float(outcome.tensors["all"]["x"]) == pytest.approx(x[-1])
    assert stand_ins(outcome) == absent and absent.count(["south"]) >= 2
    assert all(e.facts["reason"] == "run over" for e in events(outcome.events, "lost", "rejected"))


def test_a_dead_sites_model_leaves_the_mean(sites):
    sites.seconds, sites.troubles = {"east": 3, "north": 3}, [Trouble("south", "train", 2, inf)]
    outcome = sites.run(joint(ROUNDS | {"versions": 20}, method=HALFWAY))
    assert stand_ins(outcome) == [[]] * 2 + [["south"]] * 3 + [[]] * 15
    assert float(outcome.tensors["all"]["x"]) == pytest.approx((GOALS["east"] + GOALS["north"]) / 2, abs=0.01)


def test_without_a_slow_site_the_key_changes_nothing(images, tmp_path):
    kept, waiting = (
        Federation(tmp_path / str(keeps), images).run(joint(ROUNDS | {"versions": 2, "keep_latest": keeps})).report
        for keeps in (True, False)
    )
    assert kept.adapter_sha256 == waiting.adapter_sha256


def test_a_run_beside_a_slow_site_takes_a_fraction_of_the_time(images, tmp_path):
    kept, waiting = (
        Federation(tmp_path / str(quorum), images, seconds=dict(SLOW))
        .run(joint(ROUNDS | {"versions": 20, "min_updates": 5, "quorum": quorum}))
        .report
        for quorum in (2, 3)
    )
    south = kept.ledger["south"]
    assert (kept.version, south.accepted + south.late, waiting.ledger["south"].accepted) == (20, 5, 20)
    assert kept.virtual_seconds < 0.4 * waiting.virtual_seconds


def from_init():
    _, experiment = joint_experiment("r", SITES, "tiny", masks=False, method="fedclip")
    return experiment.rounds.model_dump(exclude={"in_flight", "quorum", "floor", "restart"})


@pytest.mark.parametrize("usual_s", [0.25, 10])
def test_what_init_writes_goes_on_beside_a_slow_site_however_long_a_task_takes(sites, usual_s):
    sites.seconds = {"east": usual_s, "north": usual_s, "south": 6 * usual_s}
    outcome = sites.run(joint(from_init(), method=HALFWAY))
    first, second = (e.facts for e in events(outcome.events, "closed")[:2])
    assert first["grace_s"] == pytest.approx(0.1 + first["quorum_s"]) and first["without"] == ["south"]
    assert second["grace_s"] == pytest.approx(0.1)  # south has missed a round
    south = outcome.report.ledger["south"]
    assert (outcome.report.version, south.accepted + south.late) == (20, 10)


@pytest.mark.parametrize(("usual_s", "deadline_s"), [(0.25, 60), (10, 8)])
def test_what_init_writes_waits_for_a_site_that_is_a_little_slower(sites, usual_s, deadline_s):
    sites.seconds = {"east": usual_s, "north": usual_s, "south": 1.4 * usual_s}
    outcome = sites.run(joint(from_init() | {"deadline_s": deadline_s}, method=HALFWAY))
    assert outcome.report.ledger["south"].accepted == 20


def test_a_late_update_does_not_close_a_round_without_the_fast_site(sites):
    sites.seconds = {"east": 10, "north": 25}
    assert sites.run(joint(from_init(), method=HALFWAY, sites=["east", "north"])).report.ledger["east"].accepted == 20


def test_a_pause_does_not_lengthen_the_wait_for_a_dead_site(sites):
    sites.seconds, sites.troubles = {}, [Trouble("north", "train", 1, 3600), Trouble("south", "train", 1, inf)]
    outcome = sites.run(joint(from_init(), method=HALFWAY))
    assert events(outcome.events, "paused") and outcome.report.virtual_seconds < 3600 + 3 * 60


def test_no_crash_loses_a_slow_sites_model(images, tmp_path, sweep):
    assert_sites_survive_crashes(lambda root: Federation(root, images, seconds=dict(SLOW)), joint(), tmp_path, sweep)


def said(experiment):
    made = plan(experiment)
    return about_slow_sites(experiment, made.method)


@pytest.mark.parametrize(
    ("changes", "reason"),
    [
        ({"secure_aggregation": {"running_sum": False}, "sites": [*SITES, "west"]}, "masks hide each owner's model"),
        ({"privacy": {"epsilon": 8, "unit": "client"}}, "with privacy, each update may count only once"),
        ({"method": OWN_FOLD}, f"method {OWN_FOLD} cannot count an owner's update again"),
        ({"aggregator": "ca2fl"}, "aggregator ca2fl uses earlier updates in its own way"),
        ({"transforms": ["momentum"]}, "a transform mixes each update with earlier ones"),
    ],
)
def test_a_run_that_cannot_keep_models_refuses_the_key_and_waits_only_with_protection(changes, reason):
    with pytest.raises(ConfigError, match=f"rounds.keep_latest is true, but {reason}"):
        joint(**changes)
    experiment = joint({"versions": 8, "min_updates": 1}, **changes)
    assert not experiment.rounds.keep_latest
    is_protected = bool(experiment.privacy or experiment.secure_aggregation)
    assert ("Each round waits for the slowest site" in said(experiment)) == is_protected
    forced = experiment.model_copy(update={"rounds": experiment.rounds.model_copy(update={"keep_latest": True})})
    with pytest.raises(ConfigError, match=reason):
        plan(forced)


def test_check_says_what_a_slow_site_does():
    assert "latest model stays in the mean" in said(joint({}))
    assert "because the quorum needs every owner" in said(joint({"quorum": 3}))
    assert "slow" not in said(joint({"min_updates": 3}, method="logistic"))
    assert said(joint({"min_updates": 0, "max_staleness": 0, "in_flight": 3, "quorum": 2, "floor": 2})) == ""


def test_a_fold_from_outside_gets_each_update_once(sites):
    outcome = sites.run(joint({"versions": 8}, method=OWN_FOLD))
    assert not any(stand_ins(outcome))


def test_a_subclass_with_its_own_fold_does_not_inherit_stand_ins():
    class Summing(Licfl):
        fold = OwnFold.fold

    class Stating(Summing):
        traits = Licfl.traits

    class Renamed(Licfl):
        pass

    takes = [own(Licfl.Params()).takes_stand_ins for own in (Summing, Stating, Renamed)]
    assert takes == [False, True, True]


@pytest.mark.parametrize("method", ["licfl", "user_centric", "perada", "feddf", "fedmd", "zoopfl"])
def test_a_method_that_takes_stand_ins_has_the_rounds_of_fedavg(method):
    public = {"public": "shapes"} if method in ("perada", "feddf", "fedmd") else {}
    keys = {"keep_latest", "short_tasks", "grace_s", "grace_factor", "min_updates", "quorum"}
    rounds = joint({}, method=method, **public).rounds
    assert rounds.keep_latest and rounds.short_tasks
    assert rounds.model_dump(include=keys) == joint({}, method="fedavg").rounds.model_dump(include=keys)


def test_the_methods_that_need_only_a_mean_are_known():
    family = FAMILIES["method"]
    averaging = {name for name in plugins.names(family) if plugins.load(family, Choice(name=name)).averages_models}
    assert averaging >= {"fedavg", "fedclip", "fedins", "fedlalr", "fedprox", "pfedmac", "promptfl", "tripleplay"}
    assert averaging.isdisjoint({"logistic", "ridge", "licfl", "feddf", "fedmd", "perada", "user_centric", "zoopfl"})


@pytest.mark.parametrize("mode", [{"refill": "at_arrival"}, {"apply": "mix"}])
def test_fedbuff_and_fedasync_stay_what_they_are(mode):
    assert not joint({"versions": 8, "min_updates": 1} | mode).rounds.keep_latest
    with pytest.raises(ConfigError, match="FedBuff and FedAsync"):
        joint(ROUNDS | mode)
