"""FedDF (arXiv 2006.07242) with different adapters side by side, numbers derived here."""

from dataclasses import replace
from typing import Any

import torch

from quorate.learning.methods.feddf import FedDF
from quorate.learning.training import fit
from quorate.plugin import Choice, Examples, Merged, Tensors
from tests.support.product import accuracy, fingerprint, load
from tests.support.toys import examples, experiment, setting

OF = setting(experiment(seed=3), classes=4)
TEXTS = torch.randn(OF.texts.shape, generator=torch.Generator().manual_seed(9))
VAGUE = replace(OF, texts=torch.nn.functional.normalize(TEXTS, dim=1))
"""A setting whose class texts say little about the examples, so that training helps."""

ADAPTERS = {"heads": {"adapter": "linear", "clients": ["flat-0", "noisy-0"]}, "gates": {"adapter": "gate"}}


def feddf(**params: Any) -> FedDF:
    teaching = {"steps": 200, "teach_lr": 0.02, "teach_batch": 32}
    made: FedDF = load(
        "quorate.learning.methods", Choice(name="feddf", params={"adapters": ADAPTERS, **teaching, **params})
    )
    return made


def expert(method: FedDF, group: str, classes: tuple[int, ...], seed: int) -> Tensors:
    """The model of a client that has seen only these classes."""
    seen = examples(OF, 400, seed)
    own = torch.isin(seen.y, torch.tensor(classes))
    model = method.restore(VAGUE, group, method.init(VAGUE).tensors[group])
    recipe = method.local(VAGUE, group, model.state_dict()).recipe
    fit(model, Examples(seen.x[own], seen.y[own]), recipe, torch.Generator().manual_seed(seed))
    return {name: t.detach().clone() for name, t in model.state_dict().items()}


def test_a_student_of_two_experts_with_different_adapters_is_better_than_both() -> None:
    adapters = {"heads": {"epochs": 10}, "others": {"adapter": "residual", "lr": 0.01, "epochs": 10}}
    method = feddf(adapters=adapters, steps=400)
    one, two = expert(method, "heads", (0, 1), 1), expert(method, "others", (2, 3), 2)
    merged = Merged(0, VAGUE, "heads", one, (one,), examples(OF, 400, 3).x, others={"others": (two,)})
    student, *teachers = (
        method.restore(VAGUE, *model) for model in (("heads", method.refine(merged)), ("heads", one), ("others", two))
    )
    test = examples(OF, 400, 4)
    assert accuracy(student, test) > max(accuracy(teacher, test) for teacher in teachers) + 0.02


def test_the_teacher_is_the_mean_of_the_logits_of_all_clients_and_not_of_all_adapters() -> None:
    method = feddf(steps=20, teach_lr=1e-3)
    one, two = expert(method, "heads", (0, 1), 1), expert(method, "gates", (2, 3), 2)
    public = examples(OF, 50, 3).x

    def refined(others: tuple[Tensors, ...]) -> str:
        return fingerprint(method.refine(Merged(0, VAGUE, "heads", one, (one,), public, others={"gates": others})))

    assert refined(()) == fingerprint(one), "a student that is its only teacher has nothing to learn"
    assert len({refined(()), refined((two,)), refined((two, two))}) == 3
