"""The steps that fit FedCLIP's preset `narrow` to an experiment, or take it out of one that cannot use it."""

from collections.abc import Iterator

from quorate.infra import plugins
from quorate.orchestrator.experiment import starting_model
from quorate.orchestrator.experiment.adjustments import first_reason
from quorate.orchestrator.experiment.draft import LEAVE_OUT, Change, Conflict, Draft, Note, Respelling
from quorate.orchestrator.experiment.plugin_list import FAMILIES
from quorate.schemas.base import Choice, without_params
from quorate.schemas.experiment import Experiment, with_unset, with_values
from quorate.schemas.objective import IN_WORDS
from quorate.schemas.presets import HIDDEN_UNITS, NARROW_PARAMS, has_narrow_preset


def match_method(draft: Draft) -> Iterator[Change]:
    """Make the preset fit the method's other parameters, before they are parsed. Raises PluginError."""
    e, name = draft.experiment, draft.experiment.method.name
    if is_narrow(e.method) and "preset" not in plugins.plugin_class(FAMILIES["method"], name).Params.model_fields:
        yield Change(without_preset(e), f"method {name} has no preset narrow")
    elif e.method_profile.has_narrow_gate and any(map(e.method.params.get, NARROW_PARAMS)):
        yield Change(with_unset(e, {"method.params.preset": "narrow"}), "only that preset has these parameters")


def fall_back(draft: Draft) -> Iterator[Change | Conflict | Note]:
    """Take the preset `default` if `narrow` would fail. Raises ConfigError, PluginError."""
    e = draft.experiment
    if not (is_narrow(e.method) and (reason := _against_narrow(e))):
        return
    if e.start_from and is_narrow(starting_model.read(e.start_from).facts.method):
        yield Conflict(
            f"start_from: the model has preset narrow, which {reason}; leave out that setting, or start_from"
        )
        return
    cure = "leave it out; such a run takes FedCLIP's preset default, which is less accurate"
    yield Change(without_preset(e), f"preset narrow {reason}", cure)
    has_own_gate = e.unit_privacy or e.model.standardise  # which is then the most accurate one
    if not (draft.is_written("method.params.preset") or has_own_gate):
        yield Note(f"this run takes FedCLIP's less accurate preset default, because preset narrow {reason}")


def lacking(experiment: Experiment, lack: str) -> tuple[str, str]:
    """Return the reason and the cure for a key that the method cannot use. lack: such as `cannot cross-validate`."""
    method = experiment.method
    if not experiment.method_profile.has_narrow_gate:
        return f"method {method.name} {lack}", LEAVE_OUT
    reason = f"FedCLIP's preset {method.params.get('preset', 'default')} {lack}"
    if obstacle := _against_narrow(experiment):
        return f"{reason}, and preset narrow {obstacle}", LEAVE_OUT
    return reason, "set method.params.preset: narrow, which is more accurate on photographs, or leave the key out"


def is_narrow(method: Choice) -> bool:
    """Whether a method has that preset. It may be a subclass of FedCLIP."""
    return has_narrow_preset(method.params)


def _against_narrow(experiment: Experiment) -> str:
    """Its updates hold means and deviations, which must reach the model as they are."""
    exact = "needs exact means and deviations, and {} would change them".format
    earlier = starting_model.read(experiment.start_from).facts if experiment.start_from else None
    reasons = {
        exact("privacy"): experiment.privacy and not (experiment.unit_privacy and earlier),  # it keeps those of earlier
        exact("transforms"): experiment.transforms,
        exact(f"codec {experiment.codec.name}"): not plugins.load(FAMILIES["codec"], experiment.codec).lossless,
        exact("rounds.server_lr"): experiment.rounds.server_lr != 1,
        f"cannot learn from {IN_WORDS[experiment.objective]}": experiment.objective != "single_label",
        "cannot start from a model of another kind": earlier and not is_narrow(earlier.method),
    }
    return first_reason(reasons)


def keep_width(draft: Draft) -> Iterator[Respelling]:
    """With `start_from`, `hidden: auto` stands for the earlier gate's width, even with more classes."""
    e, params = draft.experiment, draft.experiment.method.params
    tensors = starting_model.read(e.start_from).tensors if e.start_from and params.get("hidden") == "auto" else {}
    if HIDDEN_UNITS in tensors:
        yield Respelling(with_values(e, {"method.params.hidden": len(tensors[HIDDEN_UNITS])}))


def without_preset(experiment: Experiment) -> Experiment:
    """Return the experiment with the preset `default`."""
    return with_values(experiment, {"method": without_params(experiment.method, "preset", *NARROW_PARAMS)})
