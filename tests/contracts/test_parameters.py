"""Every parameter of every plugin changes the result noticeably, or the experiment is refused or warned of.

Plugins and parameters are found on disk, so a new one is tested at once. A number is tried at a tenth of its value
and at ten times that value, unless RANGES has the values that its documentation or its paper suggests.
"""

import json
import re
from functools import cache
from typing import Literal, get_args, get_origin

import pytest
from pydantic import ValidationError

from quorate.infra import plugins
from quorate.learning.methods._adapters_of_clients import Adapted
from quorate.orchestrator.experiment.defaults import with_defaults
from quorate.orchestrator.experiment.plugin_list import FAMILIES
from tests.support.objectives import FOR_CLASSES
from tests.support.parameter_trials import attempt, plan_of_file, warnings_of
from tests.support.product import plan, read

NOTICEABLE, ROUNDING = 0.02, 1e-3
"""As shares of what the plugin learns, sends or selects."""

RANGES = {
    "adapter": ["residual"], "betas": [(0.0, 0.5)], "eps": [1e-3, 1.0], "weight_decay": [0.1, 10], "smallest": [32],
    "lr": [0.02], "batch": [8], "epochs": [2], "hidden": [4], "cohorts": [3], "streams": [2], "distilled": [1],
    "fedprox.mu": [0.1], "perada.pull": [1], "pfedmac.shrink": [1], "pfedmac.edge_rounds": [2],
    "gda.strength": [2], "ridge.penalty": [10], "zoopfl.black_box": ["clip"], "lora.targets": [["2"]], "blocks": [1],
    "penalties": [[1e-3], [3]], "whitened_penalties": [[1], [30]], "inner_penalties": [[100]], "priors": [[5]],
    "adapters": [{"all": {"adapter": "residual"}}], "hostile": [3, 5], "multi": [3],
    "rho": [1], "zoopfl.mu": [1], "smoothing": [10], "tolerance": [0.5], "oort.least": [0.9],
    "median.hostile": [5],  # as documented, it only checks rounds.floor
}  # fmt: skip

QUICK = {
    "feddf": {"steps": 12}, "perada": {"steps": 12}, "tripleplay": {"generator_steps": 3},
    "pfedmac": {"inner_steps": 2, "outer_steps": 4}, "fedmd": {"images": 200},
    "zoopfl": {"pretrain_versions": 1, "pretrain_epochs": 2, "latent": 4, "embedding": 2},
}  # fmt: skip

NEEDS = {
    "fedprox.penalty_unit": {"mu": 0.1}, "perada.penalty_unit": {"pull": 1}, "fedins.match": {"lr": 0.01},
    "licfl.components": {"cohorts": 3, "lr": 0.01}, "user_centric.weight": {"streams": 1},
    "pfedmac.rho": {"penalty_unit": "step", "gamma": 0.1},
    "logistic.whitened_penalties": {"penalties": [1000]}, "krum.hostile": {"multi": 3},
    "oort.least": {"explore": 0.1},
}  # fmt: skip
"""Whether these matter depends on the data. The few owners here need such settings to show it."""

TESTED_ELSEWHERE = ("query_batch", "clients", "backbone")
"""The first only limits the size of a request. The others name owners and files."""

TEACHING = "steps teach_lr teach_batch look temperature"
MODES = [
    ("fedavg", {"lr": 0.003}, "betas eps weight_decay", ""),
    ("fedavg", {"auto_steps": True}, "", "lr optimiser"),
    ("fedavg", {"adapter": "gate"}, "auto_steps betas", ""),
    ("fedavg", {"adapter": "residual"}, "lr", "auto_steps"),
    ("local_only", {"adapter": "residual"}, "auto_steps", "weight"),
    ("fedclip", {"preset": "narrow", "epochs": 1}, "hidden lr loss batch epochs class_weight", "auto_steps optimiser"),
    ("fedprox", {}, "mu", ""),
    ("fedprox", {"lr": 0.003}, "", "mu"),
    ("fedprox", {"penalty_unit": "weights"}, "", "mu"),
    *(("fedprox", {"penalty_unit": "step", "adapter": a}, "mu", "") for a in plugins.names(FAMILIES["adapter"])),
    ("perada", {}, "pull", TEACHING),
    ("perada", {"adapter": "gate", "lr": 0.1}, "steps teach_lr distilled", ""),
    ("feddf", {"distilled": 0}, "", TEACHING),
    ("fedmd", {"digest_epochs": 0}, "first_epochs", "images side digest_lr digest_batch"),
    ("pfedmac", {"penalty_unit": "step"}, "lam gamma shrink", ""),
    ("pfedmac", {"edge_rounds": 2, "gamma": 0}, "edge_step", "rho"),
    ("fedins", {"inside": True, "slots": 3}, "lr", "auto_steps match"),
    ("fedlalr", {"adapter": "lora"}, "lr", "auto_steps"),
    ("licfl", {"rule": "fedadam"}, "eta beta1 beta2 tau", ""),
    ("licfl", {"rule": "fedadagrad", "cohorts": 1}, "eta", "beta2 most components"),
    ("licfl", {"rule": "adaptive"}, "selection", ""),
    ("tripleplay", {"rank": 0, "rare": 0}, "lr", "alpha generator_steps"),
    ("zoopfl", {"estimator": "random", "pretrain_versions": 0}, "directions", "pretrain_epochs pretrain_lr"),
    ("zoopfl", {"epochs": 0, "auto_steps": True}, "map_epochs", "estimator mu latent lr embedding_lr map_lr"),
    ("adafl", {"stages": 1, "alpha": 1}, "start", "end over mass"),
    ("adafl", {"start": 0.5}, "alpha", "stages over"),
    ("oort", {"penalty": 0, "barred": 0, "explore": 0}, "cut", "prefer pace window most decay"),
    ("oort", {"pace": 0, "most": None}, "prefer", "window barred"),
]
"""A plugin, its settings, the parameters that then change the result, and those that are warned of."""

PLUGINS = {
    name: family
    for family in ("method", "adapter", "aggregator", "selector", "codec")
    for name in (FOR_CLASSES if family == "method" else plugins.names(FAMILIES[family]))  # papers/test_cca.py has cca
}
NESTED = {"feddf.adapters": "feddf", "fedmd.adapters": "fedmd"}
ALL = [*PLUGINS, *NESTED]


def choices(annotation):
    """All values of a switch; none for a number."""
    if annotation is bool:
        return [True, False]
    if get_origin(annotation) is Literal:
        return list(get_args(annotation))
    return [value for part in get_args(annotation) for value in choices(part)]


def other_values(name, model, params, key):
    now = getattr(model(**params), key)
    values = choices(model.model_fields[key].annotation) + RANGES.get(f"{name}.{key}", RANGES.get(key, []))
    if not values:
        values = [max(1, now // 10), max(1, 10 * now)] if isinstance(now, int) else [now / 10, 10 * now or 0.5]
    return [value for value in values if value != now and is_valid(model, params | {key: value})]


def is_valid(model, params):
    try:
        model(**params)
    except ValidationError:
        return False
    return True


def params_of(name):
    return Adapted if name in NESTED else plugins.plugin_class(FAMILIES[PLUGINS[name]], name).Params


@cache
def trial(name, params, more):
    """params, more: as JSON, so that the tests share trials."""
    params, more = json.loads(params), json.loads(more)
    if name in NESTED:
        return attempt("method", NESTED[name], QUICK[NESTED[name]] | {"adapters": {"all": params}}, **more)
    if PLUGINS[name] == "adapter":
        return attempt("method", "fedavg", {"adapter": {"name": name, "params": params}}, **more)
    return attempt(PLUGINS[name], name, params, **more)


def outcome(name, key, mode, **more):
    """Return `changes`, `warns`, `refuses`, or what is wrong with the parameter."""
    params, changes = QUICK.get(name, {}) | mode, []
    first = trial(name, json.dumps(params), json.dumps(more))
    assert first.result is not None and first.result.any(), first.said
    for value in other_values(name, params_of(name), params, key):
        second = trial(name, json.dumps(params | {key: value}), json.dumps(more))
        if second.result is None:
            assert re.search(rf"{key}|these params", second.said[0]), second.said
            continue  # a refusal does not excuse another value that is accepted and does nothing
        changes.append(float((second.result - first.result).norm() / first.result.norm()))
        warnings = [text for text in second.said if re.match(rf"(\S+\.)?(\w+ and )*{key}\b", text)]
        if changes[-1] > ROUNDING and any(f"{key} has no effect" in text for text in warnings):
            return f"{value} is said to have no effect, but changes {changes[-1]:.2%}"
        if changes[-1] >= NOTICEABLE or warnings:
            return "changes" if changes[-1] >= NOTICEABLE else "warns"
    return f"changes only {max(changes):.2%} in silence" if changes else "refuses"


@pytest.mark.parametrize("name", ALL)
def test_each_parameter_changes_the_result_or_is_refused_or_warned_of(name):
    keys = [key for key in params_of(name).model_fields if key not in TESTED_ELSEWHERE]
    found = {key: outcome(name, key, NEEDS.get(f"{name}.{key}", {})) for key in keys}
    assert {key: text for key, text in found.items() if text not in ("changes", "warns", "refuses")} == {}


@pytest.mark.parametrize(("name", "mode", "changes", "warns"), MODES, ids=[f"{m[0]} {m[1]}" for m in MODES])
def test_other_settings_switch_parameters_on_and_off(name, mode, changes, warns):
    expected = dict.fromkeys(changes.split(), "changes") | dict.fromkeys(warns.split(), "warns")
    assert {key: outcome(name, key, mode) for key in expected} == expected


def test_inner_penalties_change_a_run_with_inner_blocks():
    assert outcome("logistic", "inner_penalties", {}, model={"inner_blocks": True}) == "changes"


@pytest.mark.parametrize("aggregator", plugins.names(FAMILIES["aggregator"]))
def test_an_aggregator_uses_the_owners_weights_or_warns(aggregator):
    choice = {"name": aggregator, "params": {"hostile": 0} if aggregator == "krum" else {}}
    assert outcome("fedavg", "weight", {}, aggregator=choice) in ("changes", "warns")


@pytest.mark.parametrize(
    ("name", "params", "more", "words"),
    [
        ("fedavg", {"smallest": 33}, {}, "learn nothing"),
        ("lora", {"rank": 5000}, {}, "rank is above the full rank"),
        ("lora", {"targets": ["2", ""]}, {}, "targets has no effect"),
        ("local_only", {}, {"codec": {"name": "int8"}}, "codec int8 has no effect"),
        ("local_only", {}, {"aggregator": {"name": "median"}}, "aggregator median has no effect"),
        ("residual", {"ratio": 0}, {}, "learns nothing"),
        ("zoopfl", QUICK["zoopfl"] | {"pretrain_versions": 4}, {}, "learns nothing"),
        ("pfedmac", QUICK["pfedmac"] | {"lam": 0}, {}, "learns nothing"),
        ("feddf", {"adapters": {"all": {}, "spare": {}}, "distilled": 0}, {}, "adapters.spare has no effect"),
        ("perada", QUICK["perada"], {}, "distilled has no effect"),
        ("fedmd", {}, {"rounds": {"versions": 2}}, "digest_epochs has no effect"),
        ("fedavg", {"weight": "uniform"}, {"secure_aggregation": True}, "weight has no effect"),
        ("adafl", {}, {"rounds": {"versions": 20}}, "set over: 20"),
        ("oort", {"pace": 0.5}, {"rounds": {"versions": 40}}, "pace has no effect"),
    ],
)
def test_a_setting_that_switches_a_part_off_by_mistake_is_warned_of(name, params, more, words):
    found = trial(name, json.dumps(params), json.dumps(more))
    assert found.result is not None and any(words in text for text in found.said)


@pytest.mark.parametrize(
    ("name", "params"),
    [
        *((name, {}) for name in FOR_CLASSES if name != "clipped_logistic"),
        ("fedavg", {"adapter": "lora"}),
        ("fedlalr", {"adapter": "lora"}),
        ("fedins", {"inside": True}),
        ("fedclip", {"preset": "narrow", "lr": 0.1}),
    ],
    ids=str,
)
def test_the_file_that_check_prints_gets_no_new_warnings(name, params):
    first = plan_of_file(name, params)
    again = plan(read(with_defaults(first), None, {}))
    assert warnings_of(again) == warnings_of(first)
