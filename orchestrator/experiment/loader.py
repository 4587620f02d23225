"""Reads an experiment from a YAML file, and loads its plugins into a plan. Reads neither stores nor data."""

import os
from collections.abc import Callable, Iterable
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Any

from quorate.data.splitting.owners import owners_of, read_images
from quorate.infra import plugins, settings
from quorate.infra.formats.yaml_files import DEEPEST, Document
from quorate.learning.class_texts import REAL_CLIP
from quorate.learning.linear.visitors import can_mix
from quorate.learning.orchestrator_plugins import Aggregator, Latency, Presence, Selector
from quorate.learning.pipeline import Transform
from quorate.models._base import Backbone
from quorate.orchestrator.experiment import presets, starting_model
from quorate.orchestrator.experiment.compatibility import incompatibility
from quorate.orchestrator.experiment.following import (
    can_use_all_labels,
    fitting_codec,
    fitting_rounds,
    following_unit,
    with_protected_quorum,
    with_thresholds,
)
from quorate.orchestrator.experiment.inherited_params import inheriting
from quorate.orchestrator.experiment.plan import Plan
from quorate.orchestrator.experiment.plugin_list import FAMILIES
from quorate.orchestrator.experiment.privacy_rules import privacy_conflicts
from quorate.orchestrator.experiment.slow_site_rules import against_latest_models
from quorate.schemas.adapter import AdapterFacts
from quorate.schemas.base import Choice
from quorate.schemas.errors import ConfigError, DataError, PluginError
from quorate.schemas.experiment import MAX_CLIENTS_PER_TASK, Data, Experiment, Model, Simulate, with_default, with_fit
from quorate.schemas.from_events.short_names import owner_id
from quorate.schemas.input_parsing import Location
from quorate.schemas.validation_errors import parse, shorten
from quorate.schemas.zero_shot_share import unmixed

GPU_TASKS = 4
"""How many tasks the clients of a round are divided into if they train on GPUs: several GPUs can then share them."""

WRITTEN_BY_INIT = {"precision": ("auto", "int8"), "reduced_decoding": (True,), "inspect_tower": (True,)}
"""Parameters of a published backbone. They are dropped if a change names another backbone, which may lack them."""


def read_experiment(path: Path, overrides: Iterable[str] = ()) -> Experiment:
    """The experiment in a file, with `path=YAML` overrides and the plugins' parameters parsed.

    Relative paths in the file start from its folder, those in overrides from the current one, as the shell completes
    them. Raises ConfigError, PluginError.
    """
    document = Document(path)
    for override in overrides:
        _override(document, override)
    return parse_experiment(document, path.absolute().parent)


def parse_experiment(document: Document, folder: Path) -> Experiment:
    """The experiment in a document. Relative paths start at the folder, those in changes at the current one.

    Raises ConfigError, PluginError.
    """
    experiment = parse(Experiment, document.values, document.place, document.written)
    for key in ("privacy", "secure_aggregation"):  # to YAML this is null, which would turn the protection off
        if document.written((key,)) == "":
            raise ConfigError(f"{document.place((key,))}: {key} has no value", hint=f"see `quorate list {key}`")
    _refuse_place_as_name(experiment.model.backbone, folder)
    _refuse_fit(experiment.model)
    changed = document.changed()

    def parsed(plugin: type[Any], choice: Choice, at: Location) -> dict[str, Any]:
        params = plugins.typed_params(plugin, choice.name, choice.params, *document.below(*at, "params"))
        from_here = {n: v for n, v in params.items() if _is_within(".".join(map(str, (*at, "params", n))), changed)}
        params |= plugins.absolute_paths(plugin, from_here, Path.cwd())
        return plugins.absolute_paths(plugin, params, folder)

    if experiment.data:
        data = experiment.data.with_corrections_from(Path.cwd() if _is_within("data.corrections", changed) else folder)
        experiment = experiment.model_copy(update={"data": data})
    start = Path.cwd() if "start_from" in changed else folder
    experiment = presets.for_its_method(experiment, _class(FAMILIES["method"], experiment.method).Params.model_fields)
    experiment = presets.for_its_settings(_with_start(_with_owner_ids(with_params(experiment, parsed)), start))
    experiment = _with_private_counts(_with_inspection(experiment))
    experiment = with_thresholds(following_unit(experiment))
    return _with_shared_tasks(_following_plugins(experiment, changed))


def normalised(experiment: Experiment) -> Experiment:
    """The experiment with its plugins' parameters parsed, so that two spellings of one value are equal.

    Raises PluginError.
    """
    return with_params(experiment, lambda plugin, choice, _: plugins.typed_params(plugin, choice.name, choice.params))


def plan(experiment: Experiment) -> Plan:
    """Load all plugins of the experiment and check that they go together. Raises PluginError, ConfigError."""
    simulate = experiment.simulate or Simulate()
    _refuse_fit(experiment.model)
    result = Plan(
        experiment=experiment,
        method=plugins.load(FAMILIES["method"], experiment.method),
        backbone=_loaded("backbone", experiment.model.backbone, Backbone),
        codec=plugins.load(FAMILIES["codec"], experiment.codec),
        aggregator=_loaded("aggregator", experiment.aggregator, Aggregator),
        selector=_loaded("selector", experiment.selector, Selector),
        latency=_loaded("latency", simulate.latency, Latency),
        presence=_loaded("presence", simulate.presence, Presence),
        transforms=tuple(_loaded("transform", choice, Transform) for choice in experiment.transforms),
    )
    if experiment.public is not None:
        plugins.load(FAMILIES["dataset"], experiment.public)
    if experiment.data is not None:
        plugins.load(FAMILIES["dataset"], _dataset(experiment.data))
        if experiment.data.partition is not None:
            plugins.load(FAMILIES["partition"], experiment.data.partition)
    if problem := next(privacy_conflicts(result), None) or incompatibility(result):
        raise ConfigError(problem)
    return result


def _refuse_place_as_name(backbone: Choice, folder: Path) -> None:
    """Say what to write if an unknown backbone is a folder, or open_clip's name for one. Raises PluginError."""
    place = backbone.name.removeprefix("local-dir:").removeprefix("hf-hub:")
    if place == backbone.name and not any(os.path.isdir(start / place) for start in (folder, Path())):
        return
    try:
        plugins.plugin_class(FAMILIES["backbone"], backbone.name)
    except PluginError:
        download = f"run `hf download {place} --local-dir DIR`, and " if backbone.name.startswith("hf-hub:") else ""
        hint = f"{download}write backbone: {{name: open_clip, params: {{weights: {'DIR' if download else place}}}}}"
        raise PluginError(f"model.backbone: {shorten(backbone.name)!r} is not a backbone's name", hint=hint) from None


def _refuse_fit(model: Model) -> None:
    """Refuse `model.fit` for a backbone from outside that does not take it. Raises ConfigError, PluginError."""
    if model.fit and "fit" not in _class(FAMILIES["backbone"], model.backbone).Params.model_fields:
        hint = "leave out model.fit, or give the backbone a parameter `fit` for its `preprocess`"
        raise ConfigError(f"model.fit: the backbone {model.backbone.name} cannot {model.fit} images", hint=hint)


def _with_start(experiment: Experiment, folder: Path) -> Experiment:
    """The experiment with the file of the adapter that it starts from, and by default that adapter's settings.

    These are its prompts, its fit, its inner blocks and the parameters of its model.
    Raises ConfigError.
    """
    if experiment.start_from is None:
        return experiment
    file, model = starting_model.find(experiment.start_from, folder), experiment.model
    if experiment.defaults != "0.3":
        facts = starting_model.read(file).facts
        model = _with_fit_of(facts, with_default(model, "prompts", facts.prompts))
        model = with_default(model, "inner_blocks", facts.inner_blocks)
        experiment = experiment.model_copy(update={"method": inheriting(experiment.method, facts.method)})
    return experiment.model_copy(update={"start_from": str(file), "model": model})


def _with_fit_of(earlier: AdapterFacts, model: Model) -> Model:
    """The model with the fit of an earlier run, unless it has its own or another kind of backbone."""
    if not earlier.fit or model.backbone.params.get("fit") or model.backbone.name != earlier.backbone.name:
        return model
    return model.model_copy(update={"fit": earlier.fit, "backbone": with_fit(model.backbone, earlier.fit)})


def _with_inspection(experiment: Experiment) -> Experiment:
    """The experiment with the backbone's `inspect_tower`, if its inner blocks or int8 need that.

    Sites before release 0.17 refuse the key, so a run with sites only inherits it from the model that it starts from.
    """
    model, params = experiment.model, experiment.model.backbone.params
    is_wanted = model.inner_blocks or params.get("precision") == "int8"
    if model.backbone.name != "open_clip" or "inspect_tower" in params or not is_wanted:
        return experiment
    earlier = starting_model.read(experiment.start_from).facts.backbone.params if experiment.start_from else {}
    is_needed = experiment.data and plugins.load(FAMILIES["backbone"], model.backbone).needs_inspection()
    if not (is_needed or earlier.get("inspect_tower")):
        return experiment
    backbone = Choice(name=model.backbone.name, params={**params, "inspect_tower": True})
    return experiment.model_copy(update={"model": model.model_copy(update={"backbone": backbone})})


def _with_owner_ids(experiment: Experiment) -> Experiment:
    """Return the experiment with ids for the owners of the method's `adapters`. Only the data can tell these."""
    data, method = experiment.data, experiment.method.model_copy(deep=True)
    is_by_domain = data and data.partition and data.partition.name == "by_domain"
    if not (data and is_by_domain and ":" not in method.name and "adapters" in method.params):
        return experiment
    with suppress(ConfigError, DataError):  # the check of the data reports it
        owners = owners_of(read_images(data, settings.read().cache), data, seed=experiment.seed)
        for adapter in method.params["adapters"].values():
            if "clients" in adapter:
                adapter["clients"] = [owner_id(name, owners.clients | owners.held_out) for name in adapter["clients"]]
    return experiment.model_copy(update={"method": method})


def _with_private_counts(experiment: Experiment) -> Experiment:
    """The experiment without counts by class if it has a privacy budget, unless it asks for them or needs them."""
    if not experiment.privacy or experiment.defaults == "0.3" or experiment.evaluate.counts_validation:
        return experiment
    return experiment.model_copy(update={"evaluate": with_default(experiment.evaluate, "per_class", False)})


def _following_plugins(experiment: Experiment, changed: list[str]) -> Experiment:
    """The experiment with the keys that follow its method and aggregator. changed: the paths of the overrides."""
    method = plugins.load(FAMILIES["method"], experiment.method)
    traits, aggregator = method.traits, _loaded("aggregator", experiment.aggregator, Aggregator)
    if experiment.rounds.keep_latest:
        transforms = [_loaded("transform", choice, Transform) for choice in experiment.transforms]
        if against_latest_models(experiment, method, aggregator, transforms):
            rounds = experiment.rounds.model_copy(update={"keep_latest": False})
            experiment = experiment.model_copy(update={"rounds": rounds})
    lossless = plugins.load(FAMILIES["codec"], experiment.codec).lossless
    is_chosen = partial(_is_chosen, experiment, changed)
    if not _is_within("rounds.quorum", changed):
        experiment = with_protected_quorum(experiment)
    rounds = fitting_rounds(experiment, traits, aggregator, is_chosen)
    codec = fitting_codec(experiment, traits, is_chosen, lossless=lossless)
    if experiment.use_all_labels and not can_use_all_labels(experiment, traits):
        experiment = experiment.with_all_labels(False)
    if experiment.model.zero_shot_for_visitors and not can_mix(method):
        experiment = unmixed(experiment)
    return experiment.model_copy(update={"rounds": rounds, "codec": codec})


def _is_chosen(experiment: Experiment, changed: list[str], path: str) -> bool:
    """Whether a key is set. If an override replaces method or aggregator, the file's keys were meant for another."""
    section, _, key = path.rpartition(".")
    if key not in (getattr(experiment, section) if section else experiment).model_fields_set:
        return False
    is_overridden = _is_within(path, changed) or any(_is_within(inner, [path]) for inner in changed)
    return is_overridden or not (_is_within("method.name", changed) or _is_within("aggregator.name", changed))


def _with_shared_tasks(experiment: Experiment) -> Experiment:
    """The experiment, with several clients per task if they train on GPUs and the file does not say how many.

    Only `device: cuda` changes the number, because clients that train together give other bytes, by rounding.
    """
    rounds = experiment.rounds
    if experiment.device != "cuda" or experiment.simulate or "clients_per_task" in rounds.model_fields_set:
        return experiment
    if not plugins.load(FAMILIES["method"], experiment.method).trains_together:
        return experiment
    count = min(max(1, rounds.in_flight // GPU_TASKS), MAX_CLIENTS_PER_TASK)
    return experiment.model_copy(update={"rounds": rounds.model_copy(update={"clients_per_task": count})})


def _loaded(family: str, choice: Choice, base: type[Any]) -> Any:
    return plugins.with_defaults(plugins.load(FAMILIES[family], choice), base)


def _dataset(data: Data) -> Choice:
    return Choice(name=data.name, params=dict(data.params))


def _override(document: Document, override: str) -> None:
    path, equals, text = override.partition("=")
    if not equals or not path:
        raise ConfigError(f"--set {override!r}", hint="write --set path=value, e.g. --set rounds.versions=5")
    if path.count(".") >= DEEPEST:
        raise ConfigError(f"--set {shorten(path)}: more than {DEEPEST} levels deep")
    document.set(path, text)
    if path == "model.backbone.name" and isinstance(params := document.values["model"]["backbone"].get("params"), dict):
        for name, values in WRITTEN_BY_INIT.items():
            if params.get(name) in values and not _is_within(f"model.backbone.params.{name}", document.changed()):
                del params[name]


def _is_within(where: str, paths: Iterable[str]) -> bool:
    """Whether a value is at one of these paths or below."""
    return any(f"{where}.".startswith(f"{path}.") for path in paths)


def with_params(experiment: Experiment, change: Callable[[type[Any], Choice, Location], dict[str, Any]]) -> Experiment:
    """The experiment with its plugins' parameters changed. change: makes them from class, choice and location."""

    def changed(family: str, choice: Choice, *at: int | str) -> Choice:
        return Choice(name=choice.name, params=change(_class(FAMILIES[family], choice), choice, at))

    changes: dict[str, Any] = {
        family: changed(family, getattr(experiment, family), family)
        for family in ("method", "selector", "aggregator", "codec")
    }
    changes["transforms"] = tuple(changed("transform", c, "transforms", i) for i, c in enumerate(experiment.transforms))
    if "backbone" in experiment.model.model_fields_set:  # an unset one stays unset, for `Plan.warnings`
        backbone = changed("backbone", experiment.model.backbone, "model", "backbone")
        changes["model"] = experiment.model.model_copy(update={"backbone": backbone})
    if (data := experiment.data) is not None:
        params = changed("dataset", _dataset(data), "data").params
        partition = data.partition and changed("partition", data.partition, "data", "partition")
        changes["data"] = data.model_copy(update={"params": params, "partition": partition})
    if experiment.public is not None:
        changes["public"] = changed("dataset", experiment.public, "public")
    if (simulate := experiment.simulate) is not None:
        parts = {part: changed(part, getattr(simulate, part), "simulate", part) for part in ("latency", "presence")}
        changes["simulate"] = simulate.model_copy(update=parts)
    return experiment.model_copy(update=changes)


def _class(package: str, choice: Choice) -> type[Any]:
    try:
        return plugins.plugin_class(package, choice.name)
    except PluginError as e:
        if package != FAMILIES["backbone"] or not e.hint.startswith("there are"):
            raise
        raise PluginError(e.message, hint=f"{e.hint}; a published CLIP is {REAL_CLIP}") from None
