"""Unset keys follow method and aggregator, and the defaults of a run stay those that it began with."""

import json
from pathlib import Path

import pytest

from quorate.api.functions import read
from quorate.api.training import init
from quorate.infra import plugins
from quorate.learning.method import Traits
from quorate.orchestrator import run as runs
from quorate.orchestrator.experiment.loader import plan
from quorate.orchestrator.storage import keys
from quorate.schemas.errors import ConfigError
from quorate.schemas.experiment import Experiment, Setting
from tests.support import embedded
from tests.support.exact_method import Exact
from tests.support.objectives import FOR_CLASSES
from tests.support.toys import experiment, paint

PLAIN = {"data": "shapes", "model": "small", "method": "fedavg"}


class Incremental(Exact):
    traits = Traits(incremental=True)


def test_every_method_is_one_word_in_what_init_writes_and_for_the_demo(tmp_path, monkeypatch) -> None:
    monkeypatch.setenv("QUORATE_CACHE", str(tmp_path / "cache"))
    written = init(paint(tmp_path / "images")) | {"model": "small"}
    for method in FOR_CLASSES:
        changes = {"method": method, "public": "shapes"}
        plan(read(written | changes, None, {}))
        plan(read("demo", None, changes))


@pytest.mark.parametrize("family", ["aggregator", "selector"])
def test_every_aggregator_and_selector_is_one_word(family: str) -> None:
    for name in plugins.names(f"quorate.orchestrator.{family}s"):
        plan(read(PLAIN | {family: name}, None, {}))
        plan(read("demo", None, {family: name}))


@pytest.mark.parametrize("chosen", [{"rounds": {"staleness": "sqrt"}}, {"codec": {"name": "fp16"}}])
def test_a_value_that_was_chosen_together_with_the_method_is_refused(chosen: dict[str, object]) -> None:
    both = chosen | {"method": "gda"}
    for asked in (read(PLAIN | both, None, {}), read(PLAIN, None, both)):
        with pytest.raises(ConfigError, match="method gda"):
            plan(asked)


def test_a_method_that_pools_has_one_client_in_flight() -> None:
    assert read(PLAIN | {"method": "centralised"}, None, {}).rounds.in_flight == 1
    with pytest.raises(ConfigError, match="lets one owner train for all"):
        plan(experiment(Path("images"), method={"name": "centralised"}))


def test_an_incremental_method_asks_all_clients() -> None:
    data = {"name": "shapes", "partition": {"name": "iid", "params": {"clients": 100}}}
    rounds = read(PLAIN | {"data": data, "method": f"{__name__}:Incremental"}, None, {}).rounds
    assert (rounds.in_flight, rounds.quorum, rounds.floor) == (100, 75, 50)


def test_a_key_can_be_changed_inside_every_shorthand() -> None:
    changes = {"model": {"prompts": ["an icon of a {}"]}, "data": {"hold_out": ["photo"]}, "simulate": {"dropout": 0.5}}
    found = read(PLAIN | {"simulate": None}, None, changes)
    assert (found.model.backbone.name, found.model.prompts) == ("small", ("an icon of a {}",))
    assert (found.data.name, found.data.hold_out, found.simulate.dropout) == ("shapes", ("photo",), 0.5)


def test_a_private_run_counts_by_class_only_if_asked_or_if_it_began_so() -> None:
    private, earlier = read("private", None, {}), read("private", None, {"defaults": 0.3})
    assert earlier.evaluate.per_class and not private.evaluate.per_class
    assert private.continuing(earlier) == earlier
    assert read("private", None, {"evaluate": {"per_class": True}}).evaluate.per_class


def test_what_was_stored_or_sent_without_defaults_is_of_release_0_3() -> None:
    stored = experiment().model_dump(mode="json", exclude={"defaults"})
    assert "defaults" not in Setting(experiment=experiment(defaults="0.3")).model_dump_json()
    assert Experiment.from_stored(stored).defaults == "0.3"
    assert Setting.model_validate_json(json.dumps({"experiment": stored})).experiment.defaults == "0.3"
    assert Setting.model_validate_json(Setting(experiment=experiment()).model_dump_json()).experiment.defaults == "0.4"


def test_a_run_of_release_0_3_gets_more_versions_from_its_file_with_the_values_that_it_had(tmp_path: Path) -> None:
    images = paint(tmp_path / "images")

    def asked(versions: int, **more: object) -> Experiment:
        rounds = {"versions": versions, "in_flight": 2, "quorum": 2, "floor": 2}
        return experiment(images, method={"name": "fedavg"}, rounds=rounds, **more)

    begun, runtime = asked(1, defaults="0.3"), embedded.runtime(tmp_path)
    runtime.blobs.put(keys.experiment("r"), begun.model_dump_json(exclude={"defaults"}).encode())
    embedded.run(begun, tmp_path)
    continued = embedded.run(asked(2), tmp_path).report.adapter_sha256
    assert continued == embedded.run(asked(2, defaults="0.3"), tmp_path, name="old").report.adapter_sha256
    assert continued != embedded.run(asked(2), tmp_path, name="new").report.adapter_sha256
    with pytest.raises(ConfigError, match="another experiment"):
        runs.execute(plan(asked(3, defaults="0.4")), runtime, "r", embedded.ignore)
