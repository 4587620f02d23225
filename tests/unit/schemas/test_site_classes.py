"""Which site has which class, before a run and at its start."""

from contextlib import nullcontext
from types import SimpleNamespace

import pytest

from quorate.api.checks import _what_leaves
from quorate.api.findings import Findings
from quorate.api.site_checks import _compare_classes
from quorate.infra.sites import _classes
from quorate.reports.ledger_text import details
from quorate.schemas._site_classes import lone_class_warnings, overview
from quorate.workers.governance import _announcement
from tests.support.site_federation import ledger_of, site_in
from tests.support.toys import experiment

SITES = {"north": ["Glass", "paper"], "south": ["glass bottles", "paper"], "east": ["glass", "paper"]}
LINE = '`classes: {"glass bottles": "glass"}`'


def test_the_overview_says_who_has_which_class():
    assert overview(SITES) == [
        "classes at east, north, south: paper",
        "classes only at east, north: glass",
        "classes only at south: glass bottles",
    ]


@pytest.mark.parametrize("names", [("east", "north", "south"), ("east", "south")])
def test_one_site_is_told_the_line_that_maps_its_class(names):
    (warning,) = lone_class_warnings({name: SITES[name] for name in names})
    assert warning.startswith("only south has the class 'glass bottles'") and LINE in warning


def test_no_name_is_guessed_without_a_reason_and_named_classes_are_meant():
    sites = {"a": ["cat", "dog", "fox"], "b": ["cat", "dog"]}
    assert '{"fox": "NAME"}' in next(lone_class_warnings(sites))
    assert not list(lone_class_warnings(sites, named=sites["a"])) and not list(lone_class_warnings({"a": sites["a"]}))


@pytest.mark.parametrize(("own", "other"), [("monocyte", "eosinophil"), ("monocyte", "lymphocyte")])
def test_a_class_that_another_site_may_hold_back_is_not_taken_for_a_wrong_name(own, other):
    sites = {"east": [own, "neutrophil"], "north": [other, "neutrophil"]}
    assert list(lone_class_warnings(sites)) and not list(lone_class_warnings(sites, hold_back=sites))
    assert LINE in next(lone_class_warnings(SITES, hold_back=SITES))


def test_many_sites_with_many_long_names_give_a_few_short_lines():
    sites = {f"s{i}": [f"{i}-{j}" + "x" * 150 for j in range(3)] for i in range(12)}
    lines = [*overview(sites), *lone_class_warnings(sites)]
    assert len(lines) <= 17 and max(map(len, lines)) < 1000


def test_check_warns_only_if_it_knows_all_sites_and_of_a_class_that_the_run_would_refuse():
    def found(sites, classes=None):
        asked, findings = experiment(sites=tuple(SITES)), Findings(quiet=True)
        asked = asked.model_copy(update={"model": asked.model.model_copy(update={"classes": classes})})
        _compare_classes(asked, {name: SITES[name] for name in sites}, findings)
        return findings

    assert LINE in found(SITES).warnings[0] and len(found(SITES).facts) == 3
    assert found(SITES).warnings[0].startswith("as of each worker's last start, only south has")
    partly = found(["north", "south"])
    assert not partly.warnings and partly.facts[-1].endswith("those of east")
    (refusal,) = found(SITES, ("glass", "paper")).warnings
    assert refusal.startswith("south cannot take part") and LINE in refusal


@pytest.mark.parametrize("policy", [{}, {"approve": True}, {"per_class": False}, {"min_count": 5}, {"methods": []}])
def test_a_site_announces_its_classes_if_its_policy_allows_and_writes_that_into_its_ledger(
    policy, tmp_path, monkeypatch
):
    sent = []
    monkeypatch.setattr(_announcement, "announce", lambda url, site, names: sent.append(names))
    _announcement.announce_classes("", "north", site_in(tmp_path, per_class=1, policy=policy).data, ["red"])
    lines = [line for record in ledger_of(tmp_path) for line in details(record)]
    assert (sent, lines) == (([b"[]"], []) if policy else ([b'["red"]'], ["classes: red"]))


def test_an_announcement_holds_only_the_classes_and_the_objective(tmp_path, monkeypatch):
    sent = []
    state = SimpleNamespace(xadd=lambda key, fields, **_: sent.append(fields))
    monkeypatch.setattr(_classes, "client", lambda *_, **__: nullcontext(state))
    _announcement.announce_classes("", "north", site_in(tmp_path, per_class=1).data, ["red", "blue"])
    assert sent == [{"names": b'["red","blue"]', "objective": "single_label"}]


@pytest.mark.parametrize(("policy", "heard"), [({}, "captions"), ({"approve": True}, "single_label")])
def test_the_coordinator_hears_that_a_site_has_captions(policy, heard, tmp_path, monkeypatch):
    sent = {}
    state = SimpleNamespace(xadd=lambda key, fields, **_: sent.update(north=fields))
    monkeypatch.setattr(_classes, "client", lambda *_, **__: nullcontext(state))
    monkeypatch.setattr(_classes, "_latest", lambda *_: sent)
    _announcement.announce_classes("", "north", site_in(tmp_path, per_class=1, policy=policy).data, [], "captions")
    assert _classes.announced_objective(None, ["north"]) == heard
    assert len(ledger_of(tmp_path)) == (not policy)


@pytest.mark.parametrize("policy", [{}, {"approve": True}])
def test_a_site_is_told_of_the_announcement_before_it_joins(policy, tmp_path):
    said = _what_leaves(
        site_in(tmp_path, per_class=1, policy=policy).data, SimpleNamespace(clients={}, held_out={}, classes=["red"])
    )
    assert any("before any run" in line for line in said) == (not policy)


def test_a_site_with_captions_is_told_nothing_about_classes(tmp_path):
    site = site_in(tmp_path, per_class=1).data
    classes, captions = (
        "\n".join(_what_leaves(site, SimpleNamespace(clients={}, held_out={}, classes=own))) for own in (["red"], [])
    )
    assert all(word in classes and word not in captions for word in ("confusion", "AUC", "rare classes"))
    assert all(word in captions for word in ("recalls", "sums of the training", "updates", "digests", "noisy counts"))


@pytest.mark.parametrize("text", ['["cat", "do', "7", '["' + "x" * 300_000 + '"]'], ids=["truncated", "wrong", "huge"])
def test_an_announcement_that_cannot_be_read_counts_as_none(text):
    state = SimpleNamespace(xrevrange=lambda *_, count: [("1-0", {"names": text})])
    assert _classes._names(_classes._read(state, "north")) == ()
