"""The steps that check the written values, and bring them into the form that a run needs."""

import os
from collections.abc import Callable, Iterator
from contextlib import suppress
from difflib import get_close_matches
from pathlib import Path
from typing import Any

from quorate.data.splitting.owners import owners_of, read_images
from quorate.infra import plugins, settings
from quorate.learning.class_texts import REAL_CLIP
from quorate.models._image_model_names import image_model_params
from quorate.orchestrator.experiment import starting_model
from quorate.orchestrator.experiment.adjustments import Adjustment
from quorate.orchestrator.experiment.draft import LEAVE_OUT, Conflict, Draft, Respelling, leaves
from quorate.orchestrator.experiment.plan import dataset_of
from quorate.orchestrator.experiment.plugin_list import FAMILIES
from quorate.schemas.base import Choice
from quorate.schemas.errors import ConfigError, DataError, PluginError
from quorate.schemas.experiment import AUTO, IMAGE_MODEL, Experiment, Model, with_values
from quorate.schemas.from_events.short_names import owner_id
from quorate.schemas.input_parsing import Location
from quorate.schemas.validation_errors import shorten


def find_contradictions(draft: Draft) -> Iterator[Conflict | Adjustment]:
    """Name the written values that contradict each other."""
    experiment, document = draft.experiment, draft.document
    yield from (Conflict(f"{document.place(())}: {text}") for text in experiment.conflicts())
    written = dict(leaves(document.values))
    for name, stronger in (("fit", "model.fit"), ("repo", "the backbone's name")):
        key, used = f"model.backbone.params.{name}", experiment.model.backbone.params.get(name)
        if written.get(key) not in (None, used):
            yield Adjustment(key, written[key], f"{stronger} sets it too", LEAVE_OUT)


def parse_params(draft: Draft) -> Iterator[Respelling]:
    """Give the plugins' parameters their types, and make paths absolute. Raises PluginError, ConfigError."""

    def parsed(plugin: type[Any], choice: Choice, at: Location) -> dict[str, Any]:
        params = plugins.typed_params(plugin, choice.name, choice.params, *draft.document.below(*at, "params"))
        from_here = {n: v for n, v in params.items() if draft.is_overridden(".".join(map(str, (*at, "params", n))))}
        params |= plugins.absolute_paths(plugin, from_here, Path.cwd())
        return plugins.absolute_paths(plugin, params, draft.folder)

    _refuse_place_as_name(draft.experiment.model.backbone, draft.folder)
    refuse_fit(draft.experiment.model)
    experiment = with_params(draft.experiment, parsed)
    if experiment.data:
        data = experiment.data.with_corrections_from(_folder_of(draft, "data.corrections"))
        experiment = experiment.model_copy(update={"data": data})
    yield Respelling(experiment)


def name_owners(draft: Draft) -> Iterator[Respelling]:
    """Write ids for the owners of the method's `adapters`. Only the data can tell these."""
    experiment = draft.experiment
    data, method = experiment.data, experiment.method.model_copy(deep=True)
    is_by_domain = data and data.partition and data.partition.name == "by_domain"
    if not (data and is_by_domain and ":" not in method.name and "adapters" in method.params):
        return
    with suppress(ConfigError, DataError):  # the check of the data reports it
        owners = owners_of(read_images(data, settings.read().cache), data, seed=experiment.seed)
        for adapter in method.params["adapters"].values():
            if "clients" in adapter:
                adapter["clients"] = [owner_id(name, owners.clients | owners.held_out) for name in adapter["clients"]]
    yield Respelling(experiment.model_copy(update={"method": method}))


def find_earlier_model(draft: Draft) -> Iterator[Respelling]:
    """Write the path of the adapter file for `start_from`. Raises ConfigError."""
    if draft.experiment.start_from is not None:
        file = starting_model.find(draft.experiment.start_from, _folder_of(draft, "start_from"))
        yield Respelling(draft.experiment.model_copy(update={"start_from": str(file)}))


def _folder_of(draft: Draft, key: str) -> Path:
    """Where a relative path at this key starts."""
    return Path.cwd() if draft.is_overridden(key) else draft.folder


def _refuse_place_as_name(backbone: Choice, folder: Path) -> None:
    """Say what to write if an unknown backbone is a folder, or open_clip's name for one. Raises PluginError."""
    place = backbone.name.removeprefix("local-dir:").removeprefix("hf-hub:")
    if place == backbone.name and not any(os.path.isdir(start / place) for start in (folder, Path())):
        return
    try:
        plugins.plugin_class(FAMILIES["backbone"], backbone.name)
    except PluginError:
        download = f"run `hf download {place} --local-dir DIR`, and " if backbone.name.startswith("hf-hub:") else ""
        name = IMAGE_MODEL if any(image_model_params(str(start / place)) for start in (folder, Path())) else "open_clip"
        hint = f"{download}write backbone: {{name: {name}, params: {{weights: {'DIR' if download else place}}}}}"
        raise PluginError(f"model.backbone: {shorten(backbone.name)!r} is not a backbone's name", hint=hint) from None


def refuse_fit(model: Model) -> None:
    """Refuse `model.fit` for a backbone from outside that does not take it. Raises ConfigError, PluginError."""
    if not model.fit or model.backbone.name == AUTO:
        return
    if "fit" not in _class(FAMILIES["backbone"], model.backbone).Params.model_fields:
        hint = "leave out model.fit, or give the backbone a parameter `fit` for its `preprocess`"
        raise ConfigError(f"model.fit: the backbone {model.backbone.name} cannot {model.fit} images", hint=hint)


def with_params(experiment: Experiment, change: Callable[[type[Any], Choice, Location], dict[str, Any]]) -> Experiment:
    """The experiment with its plugins' parameters changed. change: makes them from class, choice and location."""

    def changed(family: str, choice: Choice, *at: int | str) -> Choice:
        return Choice(name=choice.name, params=change(_class(FAMILIES[family], choice), choice, at))

    changes: dict[str, Any] = {
        family: changed(family, getattr(experiment, family), family)
        for family in ("method", "selector", "aggregator", "codec")
    }
    changes["transforms"] = tuple(changed("transform", c, "transforms", i) for i, c in enumerate(experiment.transforms))
    if experiment.model.backbone.name != AUTO:
        changes["model.backbone"] = changed("backbone", experiment.model.backbone, "model", "backbone")
    if (data := experiment.data) is not None:
        changes["data.params"] = changed("dataset", dataset_of(data), "data").params
        changes["data.partition"] = data.partition and changed("partition", data.partition, "data", "partition")
        if data.test:
            changes["data.test"] = changed("dataset", data.test, "data", "test")
    if experiment.public is not None:
        changes["public"] = changed("dataset", experiment.public, "public")
    if experiment.simulate is not None:
        for part in ("latency", "presence"):
            changes[f"simulate.{part}"] = changed(part, getattr(experiment.simulate, part), "simulate", part)
    return with_values(experiment, changes)


def _class(package: str, choice: Choice) -> type[Any]:
    try:
        return plugins.plugin_class(package, choice.name)
    except PluginError as e:
        is_like_a_plugin = ":" in choice.name or get_close_matches(choice.name, plugins.names(package))
        if package != FAMILIES["backbone"] or is_like_a_plugin:
            raise
        raise PluginError(e.message, hint=f"{e.hint}; a published CLIP is {REAL_CLIP}") from None
