"""What leaves a site is on one list, and the card, `check` and the documentation promise no more than holds."""

import dataclasses
import errno
import socket
from collections.abc import Iterator
from pathlib import Path
from typing import Any, get_args, get_type_hints

import pytest
import torch
from click.testing import CliRunner
from pydantic import BaseModel

import quorate
from quorate.infra.state_store.state import claim_name
from quorate.learning.pipeline import Label
from quorate.orchestrator.experiment.earlier_privacy import privacy_warnings
from quorate.plugin import Choice
from quorate.protection.budget import Budget
from quorate.schemas.activity import Activity
from quorate.schemas.disclosure import AT_NOISE, DISCLOSURES, POOL_ONLY, TRAINING, Kind, disclosures, markdown_table
from quorate.schemas.messages import ClientSlot, TaskFailure
from quorate.schemas.privacy import Privacy
from quorate.schemas.scores._paired import Asked
from quorate.workers.celery_worker import default_node
from quorate.workers.execution.failures import public_message
from quorate.workers.execution.private_state import PrivateFiles
from quorate.workers.execution.site import Claim, claimed, site_secret
from tests.support.card_data import DESCRIBED, SPLIT, event, told
from tests.support.late_site import go
from tests.support.policies import site_data
from tests.support.product import (
    ALL,
    Data,
    Description,
    FileState,
    KeptResults,
    Manifest,
    Site,
    load,
    model_card,
    names,
    plan,
)
from tests.support.product import quorate as command
from tests.support.toys import client, experiment, paint, setting
from tests.support.worker_bench import Bench

Field = tuple[str, str]


def listed(*groups: Any) -> set[Field]:
    return {(kind, name) for group in groups for kind, words in group.items() for name in words.split()}


def possible(kind: Any) -> Iterator[Field]:
    """The fields of a type, and of all types in it."""
    inner = get_type_hints(kind) if isinstance(kind, type) and dataclasses.is_dataclass(kind) else {}
    if isinstance(kind, type) and issubclass(kind, BaseModel):
        inner = {name: field.annotation for name, field in kind.model_fields.items()}
    yield from ((kind.__name__, name) for name in inner)
    for part in (*inner.values(), *get_args(kind)):
        yield from possible(part)


def filled(value: Any) -> Iterator[Field]:
    """The fields and metrics that a message has."""
    if isinstance(value, BaseModel):
        yield from (("metrics", name) for name in getattr(value, "metrics", ()))
        for name in value.model_fields_set:
            yield type(value).__name__, name
            yield from filled(getattr(value, name))
    elif isinstance(value, dict | tuple):
        for part in value.values() if isinstance(value, dict) else value:
            yield from filled(part)


@pytest.fixture
def site(tmp_path: Path) -> Site:
    data = Data(params={"root": str(paint(tmp_path / "images", domains=("case-4701", "case-4702")))})
    return Site(
        "north", site_data(data=data, private=tmp_path / "private", plugins=("tests.support.toys:ToyBackbone",))
    )


def test_the_list_has_exactly_the_fields_of_all_messages() -> None:
    declared = listed(POOL_ONLY, *(item.fields for item in (*DISCLOSURES, *AT_NOISE)))
    messages = Manifest | TaskFailure | Description | Label | Claim | Activity
    questions = {("comparisons", asked) for asked in get_args(Asked)}
    assert set(possible(messages)) | questions == {field for field in declared if field[0] != "metrics"}


@pytest.mark.parametrize("name", names("quorate.learning.methods"))
def test_the_list_has_the_metrics_of_every_method(name: str) -> None:
    method = load("quorate.learning.methods", Choice(name=name))
    of = setting(experiment(objective=method.traits.objectives[0]))
    base = int(method.traits.probes)
    update = method.train(client(of, "a", method.init(of).tensors[ALL], cached=method.traits.cached, base=base))
    assert {("metrics", metric) for metric in update.metrics} <= listed(TRAINING.fields)


@pytest.mark.parametrize("per_class", [True, False])
def test_a_site_sends_only_what_is_listed_for_the_experiment(tmp_path: Path, site: Site, per_class: bool) -> None:
    changes: dict[str, Any] = {"evaluate": {"per_class": per_class}, "rounds": {"versions": 0}}
    bench = Bench(tmp_path, site=site, **changes)
    text = bench.office.blobs.get(bench.do(bench.office.task("describe", "d")).outputs["description"])
    model = bench.model()
    trained = bench.do(bench.office.task("train", "t", ["north"], model=model))
    evaluated = bench.do(bench.office.task("evaluate", "e", ["north"], model=model))
    sent = set(filled((Description.model_validate_json(text), trained, evaluated)))
    assert sent <= listed(*(item.fields for item in disclosures(changes)))
    assert (("Predictions", "cells") in sent) == per_class and b"case-47" not in text


def test_the_list_has_the_metrics_of_an_evaluation(tmp_path: Path, site: Site) -> None:
    bench = Bench(tmp_path, site=site, rounds={"versions": 0})
    sent = bench.do(bench.office.task("evaluate", "e", ["north"], model=bench.model())).results
    (kept,) = KeptResults(site.data.private).read("toy", 0).values()
    assert sent == kept.results


def test_the_documentation_has_the_list() -> None:
    page = (Path(__file__).parents[2] / "docs/reference/disclosure.md").read_text(encoding="utf-8")
    assert markdown_table() in page and markdown_table(AT_NOISE) in page


@pytest.mark.parametrize("shares", [True, False])
def test_check_shows_the_list_and_the_names_that_leave(tmp_path: Path, site: Site, shares: bool) -> None:
    allowing_all = "data: {params: {root: images}}\npolicy: {protection: none, share_own_model: true}\n"
    (tmp_path / "site.yaml").write_text(f"{allowing_all}share_domains: {shares}\n")
    shown = CliRunner().invoke(command, ["check", str(tmp_path / "site.yaml")]).stdout
    assert all(item.what in shown for item in DISCLOSURES)
    assert ("case-4701, case-4702" in shown) == shares


def test_check_names_the_key_that_does_not_belong_into_a_site_file(tmp_path: Path) -> None:
    (tmp_path / "north.yaml").write_text("data: {params: {root: images}}\nevaluate: {per_class: false}\n")
    said = str(CliRunner().invoke(command, ["check", str(tmp_path / "north.yaml")]).exception)
    assert "evaluate" in said and "has no value" not in said


def test_equal_private_states_have_different_ids(tmp_path: Path) -> None:
    store, slot = PrivateFiles(tmp_path), ClientSlot(client="north")
    assert store.write("run", slot, {"w": torch.ones(1)}) != store.write("run", slot, {"w": torch.ones(1)})


def test_nobody_without_the_secret_of_a_site_can_reproduce_its_digests(tmp_path: Path, site: Site) -> None:
    data, state = site.data.data, FileState(tmp_path / "state")
    with claimed(state, "north", data, site_secret(tmp_path / "private")):
        held = state.owner(claim_name("north"))
    assert held is not None
    own, replica = Claim.parse(held[0]), Claim.of(data, site_secret(tmp_path / "replica"))
    assert own == Claim.of(data, site_secret(tmp_path / "private")) and own.digests
    for guess in (Claim.of(data), replica):
        assert {own.host, own.config, *own.digests}.isdisjoint(str(guess).split())
    assert own.same_data(replica) and not own.same_data(dataclasses.replace(replica, files=7))


def test_a_site_stores_only_the_listed_fields_of_its_claim(tmp_path: Path, site: Site) -> None:
    data, state = site.data.data, FileState(tmp_path / "state")
    with claimed(state, "north", data):
        held = state.owner(claim_name("north"))
    own = Claim.of(data)
    assert set(possible(Claim)) <= listed(*(item.fields for item in DISCLOSURES))
    assert held and held[0].split() == [own.host, own.config, *own.digests, "key", own.key_id, str(own.files)]


def test_the_name_of_the_machine_stays_at_the_site(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(socket, "gethostname", lambda: "oncology-3")
    failure = public_message(OSError(errno.ENOSPC, "full"), site)
    assert "disk is full" in failure and "oncology" in default_node(None)
    assert "oncology" not in f"{failure} {default_node('north')} {Claim.of(site.data.data)}"


@pytest.mark.parametrize("per_class", [True, False])
def test_the_card_says_whether_numbers_per_class_were_reported(per_class: bool) -> None:
    page = model_card.write(
        told(event("started", experiment={"sites": ["a"], "evaluate": {"per_class": per_class}}), DESCRIBED)
    )
    assert (Kind.HISTOGRAMS in page) == per_class


def test_the_card_has_the_epsilon_of_a_site_with_four_clients_and_that_of_other_images() -> None:
    described = event("described", clients={f"clinic.client-{i}": SPLIT for i in range(4)}, held_out=[])
    card = told(event("started", experiment={"sites": ["clinic"]}), described)
    spent = Budget.of(Privacy(epsilon=8, unit="client", participations=1)).spent(1, 0.1)
    page = model_card.write(dataclasses.replace(card, report=card.report.model_copy(update={"privacy": spent})))
    # With mu = k / 0.6002: Phi(mu / 2 - eps / mu) - e^eps Phi(-mu / 2 - eps / mu) = 1e-5 at 19.1 (k 2) and 49.9 (k 4).
    assert "each owner: epsilon 8 " in page and "epsilon is at most 19.1" in page
    assert "clinic takes part as 4 owners. For all its images together, epsilon is at most 49.8" in page


def test_a_run_warns_of_the_epsilon_of_a_late_site_with_two_clients(tmp_path: Path) -> None:
    report = go(tmp_path, paint(tmp_path / "images"), privacy={"epsilon": 8, "unit": "client"}).report
    (warning,) = [w for w in report.warnings if "for each owner" in w]
    assert "site late takes part as 2 owners" in warning and "19.1" in warning


@pytest.mark.parametrize("floor", [4, 100])
def test_the_noise_of_clients_beyond_the_floor_gets_a_warning(tmp_path: Path, floor: int) -> None:
    rounds = {"in_flight": 100, "quorum": 100, "floor": floor}
    privacy = {"epsilon": 8, "unit": "client", "noise_multiplier": 1.9}
    asked = experiment(tmp_path, rounds=rounds, privacy=privacy, secure_aggregation=True)
    assert ["5 times the noise" in w for w in privacy_warnings(plan(asked))] == [True] * (floor == 4)


@pytest.mark.parametrize("max_value", [8, 1e5])
def test_rounding_that_distorts_masked_updates_gets_a_warning(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, max_value: float
) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("QUORATE_CACHE", str(tmp_path / "cache"))
    rounds = {"versions": 1, "in_flight": 2, "quorum": 2, "floor": 2}
    asked = experiment(paint(tmp_path / "images"), rounds=rounds, secure_aggregation={"max_value": max_value})
    warnings = quorate.run(asked.model_dump(mode="json"), verbose=False).details.warnings
    assert any("max_value" in w for w in warnings) == (max_value > 8)
