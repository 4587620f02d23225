"""Unset keys follow method and aggregator."""

from pathlib import Path

import pytest

from quorate import ConfigError
from quorate.api.training import init
from quorate.infra import plugins
from quorate.plugin import Traits
from tests.support.exact_method import Exact
from tests.support.objectives import FOR_CLASSES
from tests.support.product import plan, read
from tests.support.toys import paint, written

FEW = {"params": {"per_class": 3}}
SHAPES = {"name": "shapes", **FEW, "partition": {"name": "iid", "params": {"clients": 8}}}
PLAIN = {"data": SHAPES, "model": "small", "method": "fedavg"}


class Incremental(Exact):
    traits = Traits(incremental=True)


def test_every_method_is_one_word_in_what_init_writes_and_for_the_starter(tmp_path, monkeypatch) -> None:
    monkeypatch.setenv("QUORATE_CACHE", str(tmp_path / "cache"))
    by_init = init(paint(tmp_path / "images")) | {"model": "small"}
    for method in FOR_CLASSES:
        needs_public = plugins.plugin_class("quorate.learning.methods", method).traits.needs_public
        changes = {"method": method, "public": "shapes" if needs_public else None}
        plan(read(by_init | changes, None, {}))
        plan(read("starter", None, changes))


@pytest.mark.parametrize("family", ["aggregator", "selector"])
def test_every_aggregator_and_selector_is_one_word(family: str) -> None:
    for name in plugins.names(f"quorate.orchestrator.{family}s"):
        plan(read(PLAIN | {family: name}, None, {}))
        plan(read("stragglers", None, {family: name}))


@pytest.mark.parametrize("chosen", [{"rounds": {"staleness": "sqrt"}}, {"codec": {"name": "fp16"}}])
def test_a_value_that_was_chosen_together_with_the_method_is_refused(chosen: dict[str, object]) -> None:
    both = chosen | {"method": "gda"}
    for document, changes in ((PLAIN | both, {}), (PLAIN, both)):
        with pytest.raises(ConfigError, match="method gda"):
            plan(read(document, None, changes))


def test_a_method_that_pools_has_one_client_in_flight() -> None:
    assert read(PLAIN | {"method": "centralised"}, None, {}).rounds.in_flight == 1
    with pytest.raises(ConfigError, match="lets one owner train for all"):
        plan(written(Path("images"), method={"name": "centralised"}))


def test_an_incremental_method_asks_all_clients() -> None:
    data = SHAPES | {"params": {"per_class": 10}, "partition": {"name": "iid", "params": {"clients": 100}}}
    rounds = read(PLAIN | {"data": data, "method": f"{__name__}:Incremental"}, None, {}).rounds
    assert (rounds.in_flight, rounds.quorum, rounds.floor) == (100, 75, 50)


def test_a_key_can_be_changed_inside_every_shorthand() -> None:
    changes = {
        "model": {"prompts": ["an icon of a {}"]},
        "data": {"hold_out": ["photo"], **FEW},
        "simulate": {"dropout": 0.5},
    }
    found = read(PLAIN | {"data": "shapes", "simulate": None}, None, changes)
    assert (found.model.backbone.name, found.model.prompts) == ("small", ("an icon of a {}",))
    assert (found.data.name, found.data.hold_out, found.simulate.dropout) == ("shapes", ("photo",), 0.5)


def test_a_private_run_counts_by_class_only_if_asked_or_simulated() -> None:
    at_sites = {"sites": ["a", "b"], "model": "small", "method": "logistic", "privacy": {"epsilon": 8, "unit": "image"}}
    assert not read(at_sites, None, {}).evaluate.per_class
    assert read(at_sites, None, {"evaluate": {"per_class": True}}).evaluate.per_class
    assert read("private", None, {}).evaluate.per_class
