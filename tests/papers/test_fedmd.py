"""FedMD (arXiv 1910.03581) against its invariants, numbers derived here."""

from dataclasses import replace
from typing import Any

import numpy as np
import pytest
import torch

from quorate.learning.local_steps import LocalSteps
from quorate.learning.methods.fedmd import FedMD
from quorate.orchestrator.aggregators.mean import Mean
from quorate.plugin import Choice, Merged, State
from quorate.schemas.messages import Portion
from tests.support.product import ALL, fingerprint, load
from tests.support.toys import client, examples, experiment, setting

OF = setting(experiment(seed=3))


def fedmd(**params: Any) -> FedMD:
    made: FedMD = load("quorate.learning.methods", Choice(name="fedmd", params={"images": 20, **params}))
    return made


def drawn(method: FedMD, state: State, base: int = 0, count: int = 50) -> State:
    """The state after a worker has drawn public images."""
    merged = Merged(base, OF, ALL, state.tensors[ALL], (), examples(OF, count, 99).x)
    return State({ALL: method.refine(merged)})


def scored(method: FedMD, state: State, scores: dict[str, torch.Tensor], of: float = 1.0) -> State:
    """The state after these clients have sent these scores."""
    fold = method.fold(Mean(Mean.Params()), state, ALL)
    for name, own in scores.items():
        fold.add(name, {"scores": own, "round": torch.tensor(of)}, weight=len(name), discount=0.5)
    return method.merge(state, {ALL: fold.result()}, 1.0)


def test_the_consensus_is_the_plain_mean_of_the_scores_in_any_order() -> None:
    method, draw = fedmd(), torch.Generator().manual_seed(1)
    state = drawn(method, method.init(OF))
    sent = {name: torch.randn(20, 3, generator=draw) for name in ("a", "bb", "ccc")}
    ours = scored(method, state, sent).tensors[ALL]
    assert np.allclose(ours["scores"].numpy(), np.mean([t.numpy() for t in sent.values()], axis=0), atol=1e-6)
    assert torch.equal(ours["learnt"], state.tensors[ALL]["drawn"]), "and belongs to the images that were scored"
    backwards = scored(method, state, dict(reversed(sent.items()))).tensors[ALL]
    assert fingerprint(backwards) == fingerprint(ours)


def test_scores_for_the_images_of_an_earlier_round_do_not_count() -> None:
    method = fedmd()
    state = drawn(method, method.init(OF), base=4)
    assert fingerprint(scored(method, state, {"a": torch.ones(20, 3)}, of=4.0).tensors[ALL]) == fingerprint(
        state.tensors[ALL]
    )
    assert scored(method, state, {"a": torch.ones(20, 3)}, of=5.0).tensors[ALL]["scores"].eq(1).all()


def test_each_round_has_other_public_images_and_the_same_in_every_attempt() -> None:
    method = fedmd()
    start, public = method.init(OF), examples(OF, 50, 99).x
    rounds = [drawn(method, start, base).tensors[ALL]["drawn"] for base in (0, 1, 1)]
    assert torch.equal(rounds[1], rounds[2]) and not torch.equal(rounds[0], rounds[1])
    for chosen in rounds:
        places = torch.cdist(chosen, public).argmin(dim=1)
        assert torch.equal(public[places], chosen) and len(set(places.tolist())) == 20
    assert len(drawn(method, start, count=7).tensors[ALL]["drawn"]) == 20, "too few are drawn several times"


def test_a_late_owner_keeps_the_public_images_but_not_the_first_ones_from_being_drawn() -> None:
    method = fedmd()
    late = Merged(0, OF, ALL, method.init(OF).tensors[ALL], (), examples(OF, 50, 99).x, has_late_members=True)
    first = method.refine(late)
    assert first["drawn"].any()
    assert fingerprint(method.refine(replace(late, base=1, model=first))) == fingerprint(first)


def test_an_owner_digests_in_its_first_task_if_there_are_scores_and_else_in_no_task() -> None:
    method, alone = fedmd(), fedmd(digest_epochs=0)
    without = drawn(method, method.init(OF))
    with_scores = scored(method, without, {"a": torch.ones(20, 3)})
    for state, digests in ((with_scores, True), (without, False)):
        ann = client(OF, "ann", state.tensors[ALL], base=7)
        assert (fingerprint(method.train(ann).private) != fingerprint(alone.train(ann).private)) == digests


@pytest.mark.parametrize(("share", "taken"), [(1, [10, 20]), (0.2, [2, 4])])
def test_a_short_task_takes_its_share_of_digest_and_revisit_and_scores_all_images(
    share: float, taken: list[int]
) -> None:
    method = fedmd(digest_epochs=2, digest_batch=4, adapters={"all": {"batch": 10}})
    state = scored(method, drawn(method, method.init(OF)), {"a": torch.ones(20, 3)})
    ann = client(OF, "ann", state.tensors[ALL], steps=LocalSteps(Portion(share=share)))
    assert method.train(ann).tensors["scores"].shape == (20, 3)
    assert ann.steps.taken == taken


def test_a_client_that_agrees_already_learns_nothing_and_another_comes_nearer() -> None:
    method = fedmd(digest_epochs=5)
    x = examples(OF, 100, 5).x
    for kind in ("linear", "gate"):
        model = fedmd(adapters={"all": {"adapter": kind}})._own(OF, {}, "all")
        before = fingerprint(model.state_dict())
        with torch.no_grad():
            scores = model(x)
        method.digest(model, x, scores, torch.Generator(), LocalSteps())
        assert fingerprint(model.state_dict()) == before
        other = scores + torch.randn(scores.shape, generator=torch.Generator().manual_seed(2))
        method.digest(model, x, other, torch.Generator(), LocalSteps())
        with torch.no_grad():
            assert (model(x) - other).abs().mean() < (scores - other).abs().mean()


def test_a_client_sends_its_scores_for_the_drawn_images_and_no_parameter() -> None:
    method = fedmd()
    state = drawn(method, method.init(OF))
    update = method.train(client(OF, "ann", state.tensors[ALL]))
    own = method.personal(OF, ALL, state.tensors[ALL], update.private)
    with torch.no_grad():
        assert torch.equal(update.tensors["scores"], own(state.tensors[ALL]["drawn"]))
    assert {name: t.numel() for name, t in update.tensors.items()} == {"scores": 60, "round": 1}
