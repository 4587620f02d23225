"""Which parameters give a model's tensors their meaning, and which of them a run with `start_from` inherits."""

from contextlib import suppress
from typing import get_args

import pytest
import torch

from quorate import PluginError
from quorate.infra.plugins import plugin_class
from quorate.learning.model_design import METHODS, designs
from quorate.orchestrator.experiment.inherited_params import inheriting
from quorate.plugin import Choice
from tests.support.product import ALL, Experiment, load, names
from tests.support.toys import examples, experiment, pictured, setting


def method(name, **params):
    return Choice(name=name, params=params)


def lora(name="fedavg", **params):
    return method(name, adapter={"name": "lora", "params": params})


def variants(**params):
    return method("feddf", adapters={"a": {"adapter": {"name": "residual", "params": params}}, "b": {"lr": 0.1}})


def choices(name):
    """The method with its defaults, and with another value for each parameter in turn."""
    yield method(name)
    for key, field in plugin_class(METHODS, name).Params.model_fields.items():
        default = field.default
        values = [not default] if type(default) is bool else [2 * default] if type(default) in (int, float) else []
        for value in values or [word for word in get_args(field.annotation) if isinstance(word, str)]:
            with suppress(PluginError):
                if load(METHODS, choice := method(name, **{key: value})).traits.cached:
                    yield choice


def test_models_of_one_design_give_the_same_answers_with_the_same_tensors():
    of, answers = setting(), {}
    data = examples(of, 8, 0)
    for choice in (choice for name in names(METHODS) if name != "local_only" for choice in choices(name)):
        loaded, draw = load(METHODS, choice), torch.Generator()
        initial = loaded.init(of).tensors[ALL]
        tensors = {key: torch.rand(t.shape, generator=draw.manual_seed(len(key))) for key, t in initial.items()}
        logits = loaded.personal(of, ALL, tensors, {}).eval()(data.x if loaded.traits.cached else pictured(data).x)
        design = repr(designs(choice)), choice.name == "fedmd"  # that shares predictions in place of its adapter
        torch.testing.assert_close(logits, answers.setdefault(design, logits), msg=repr(choice))


@pytest.mark.parametrize(
    ("earlier", "asked", "expected"),
    [
        (lora(alpha=64, blocks=1, precision="bf16"), lora(), lora(alpha=64, blocks=1)),
        (lora(alpha=64, targets=["attn"]), lora("fedprox", alpha=8), lora("fedprox", alpha=8, targets=["attn"])),
        (lora(rank=2), method("fedavg"), lora(rank=2)),
        (lora(rank=2), method("fedprox"), lora("fedprox", rank=2)),
        (variants(ratio=0.9), variants(), variants(ratio=0.9)),
        (method("tripleplay", alpha=2, lr=0.1), method("tripleplay"), method("tripleplay", alpha=2)),
        (method("fedins", chosen=1), method("fedins"), method("fedins", chosen=1)),
        (method("fedclip", preset="narrow", hidden=4), method("fedclip"), method("fedclip", preset="narrow", hidden=4)),
        (method("fedclip", preset="narrow", hidden=4), method("fedclip", preset="default"), None),
        (method("fedclip", preset="paper"), method("fedclip"), None),
        (lora(alpha=8, targets=[]), lora(), None),
        (lora(rank=2), method("promptfl"), None),
        (lora(rank=2), method("fedavg", adapter="linear"), None),
        (method("zoopfl", black_box="mine:box"), method("zoopfl"), None),
        (method("elsewhere:Method"), lora(), None),
    ],
)
def test_unset_parameters_of_the_model_follow_the_earlier_run(earlier, asked, expected):
    assert inheriting(asked, earlier).model_dump() == (expected or asked).model_dump()


def inheriting_alpha_64():
    return experiment(method=lora()).model_copy(update={"method": inheriting(lora(), lora(alpha=64))})


def test_a_stored_run_goes_on_with_its_inherited_parameters_but_not_with_others():
    stored = [experiment(method=choice) for choice in (lora(alpha=64), lora(alpha=2))]
    assert [inheriting_alpha_64().continuing(known) == known for known in stored] == [True, False]


def test_a_migrated_run_that_began_without_inherited_parameters_goes_on_without_them():
    stored = Experiment.from_stored(experiment(method=lora()).model_dump(mode="json") | {"defaults": "0.4"})
    assert inheriting_alpha_64().continuing(stored) == stored
