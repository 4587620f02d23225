"""CCA from sums: its definition, the pooled result, and the choice between its candidates and zero-shot."""

from dataclasses import replace

import pytest
import torch
from torch.nn.functional import normalize

from benchmarks.photos.captions import attack
from quorate.learning.linear import cca
from quorate.learning.method import added
from quorate.learning.methods._moments import triangle
from quorate.learning.methods.cca import GAINS, TRAIN, VAL, Cca
from quorate.learning.retrieval import recalls
from quorate.plugin import Client
from tests.support import toys
from tests.support.product import ALL

DIM = 16
SETTING = replace(toys.setting(toys.experiment(objective="captions")), dim=DIM, scale=1.0)


def pairs(count, seed=0, known=0.3):
    return toys.captioned(DIM, count, torch.Generator().manual_seed(seed), known=known)


def divided(train, val, owners):
    """Each owner has its own range of the first feature, as if it had its own topics."""
    parts = ([whole.select(some) for some in whole.x[:, 0].argsort().tensor_split(owners)] for whole in (train, val))
    return list(zip(*parts, strict=True))


def trained(owners, rounds=2, setting=SETTING, **params):
    method, private = Cca(Cca.Params(**params)), [{} for _ in owners]
    state = method.init(setting)
    for base in range(rounds):
        total = {}
        for number, (train, val) in enumerate(owners):
            update = method.train(Client("a", base, setting, state.tensors[ALL], train, val, private[number]))
            assert not method.implausible(update.tensors, state.tensors[ALL])
            total, private[number] = added(total, update.tensors), update.private
        state = method.merge(state, {ALL: total}, 1.0)
    return method.restore(setting, ALL, state.tensors[ALL]).requires_grad_(False), state.server


def scores(model, of):
    return model(of.x) @ model.text_side(of.captions.features).T


def gain(model, of):
    texts, images = of.captions.features, of.captions.images
    zero_shot = recalls(normalize(of.x[:, :DIM]), texts, images)
    return float((recalls(model(of.x), model.text_side(texts), images) - zero_shot).mean())


def rows_and_weights(of):
    images = of.captions.images
    return normalize(of.x)[images].double(), of.captions.features.double(), 1 / of.captions.counts[images].double()


def test_the_captions_of_an_image_share_a_weight_of_one(monkeypatch):
    monkeypatch.setattr(cca, "CHUNK", 7)
    x, t, weights = rows_and_weights(pairs(30))
    z = torch.cat([x, t, torch.ones(len(x), 1)], dim=1)
    found = cca.second_moments(cca.Projections(DIM, 1.0), pairs(30))
    torch.testing.assert_close(found, triangle(z.T @ (weights[:, None] * z)))


def test_without_a_ridge_the_variates_have_the_canonical_correlations_and_no_others():
    x, t, weights = rows_and_weights(pairs(400))
    (fitted,) = cca.fit(cca.second_moments(cca.Projections(DIM, 1.0), pairs(400)), DIM, [1e-9], 0.5)
    centred = [weights.sqrt()[:, None] * (side - weights @ side / 400) for side in (x, t)]
    angles = torch.linalg.svdvals(torch.linalg.qr(centred[0]).Q.T @ torch.linalg.qr(centred[1]).Q)
    u, v = (rows @ fitted[f"{s}_side.weight"].double().T for rows, s in zip(centred, ("image", "text"), strict=True))
    for one, other, power in ((u, u, 2), (v, v, 2), (u, v, 3)):
        torch.testing.assert_close(
            one.T @ other / 400, angles.pow(power).diag() / angles.square().sum(), atol=1e-5, rtol=0
        )


def test_owners_with_their_own_topics_get_the_model_of_all_pooled_pairs():
    train, val, test = pairs(400), pairs(100, 1), pairs(100, 2)
    joint, _ = trained(divided(train, val, 4), shrinkages=[0.1], share=0.8)
    pooled = cca.Projections(DIM, 1.0)
    (fitted,) = cca.fit(cca.second_moments(pooled, train) + cca.second_moments(pooled, val), DIM, [0.1], 0.8)
    pooled.load_state_dict(fitted)
    torch.testing.assert_close(scores(joint, test), scores(pooled, test), atol=1e-4, rtol=0)
    assert gain(joint, test) > 0.3


def test_an_owner_alone_gets_what_the_method_would_give_it():
    train, val, test = pairs(200), pairs(50, 1), pairs(50, 2)
    alone = cca.own_model(train, val, 1.0)
    torch.testing.assert_close(scores(alone, test), scores(trained([(train, val)])[0], test), atol=1e-4, rtol=0)
    assert gain(alone, test) > 0.2


@pytest.mark.parametrize(("rounds", "validating"), [(0, 50), (1, 50), (2, cca.FEWEST_SCORED - 1)])
def test_the_model_is_zero_shot_until_enough_images_have_scored_it(rounds, validating):
    model, test = trained([(pairs(200), pairs(validating, 1))], rounds)[0], pairs(20, 2)
    torch.testing.assert_close(scores(model, test), normalize(test.x) @ test.captions.features.T)


def test_few_images_do_not_spoil_a_backbone_that_is_right_already(monkeypatch):
    def worst(share=0.65):  # the default share is too small to show what the prior prevents
        draws = (divided(pairs(24, seed, 1), pairs(16, 50 + seed, 1), 2) for seed in range(20))
        return min(gain(trained(owners, share=share)[0], pairs(300, 99, 1)) for owners in draws)

    assert min(worst(), worst(cca.SHARE)) > -0.02
    monkeypatch.setattr(cca, "choose", lambda _: 0)  # as if chance had favoured the boldest candidate
    assert min(worst(), worst(cca.SHARE)) > -0.02
    monkeypatch.setattr(cca, "PRIOR_IMAGES", 0)
    assert worst() < -0.02


def test_a_text_far_from_the_captions_is_matched_mostly_by_the_backbone():
    side = cca.Projection(2, 2)
    side.load_state_dict(
        {"weight": torch.tensor([0.5, 3.0]).diag(), "mean": torch.zeros(2), "share": torch.tensor([0.45])}
    )
    embeddings = side(torch.eye(2))
    assert embeddings[:, :2].square().sum(dim=1).tolist() == pytest.approx([0.45, 0.45 / 9])
    assert embeddings.norm(dim=1).tolist() == pytest.approx([1, 1])


def test_a_steady_gain_beats_a_larger_one_that_may_be_chance():
    def summed(*candidates):
        return torch.tensor([[len(g), sum(g), sum(one**2 for one in g)] for g in candidates])

    lucky, steady = [1.0] * 6 + [-1.0] * 4, [0.1] * 5 + [0.05] * 5
    assert cca.choose(summed(lucky, [0.0] * 10)) is None
    assert cca.choose(summed(lucky, steady)) == 1


def test_more_rounds_count_nothing_twice():
    owners = divided(pairs(80), pairs(20, 1), 2)
    second, fourth = trained(owners)[1], trained(owners, 4)[1]
    assert (second[TRAIN][-1], second[VAL][-1], second[GAINS][0, 0]) == (80, 20, 20)
    torch.testing.assert_close(fourth, second)


@pytest.mark.parametrize("images", [1, 2, 20])
def test_an_owner_without_validation_images_still_adds_to_their_sum(images):
    model, sums = trained([(pairs(images), pairs(0))])
    assert sums[VAL][-1] == -(-images // 5) == images - sums[TRAIN][-1]
    assert scores(model, pairs(3)).isfinite().all()


def test_it_learns_from_the_mean_of_the_last_inner_block_however_little_that_varies():
    def hidden(of):
        noise = normalize(torch.randn(5, *of.x.shape, generator=torch.Generator().manual_seed(len(of))), dim=2)
        return replace(of, x=torch.cat([*noise[:3], normalize(100 + of.x), noise[4]], dim=1))

    owners, setting = [(hidden(pairs(400)), hidden(pairs(90, 1)))], replace(SETTING, statistics=(DIM,) * 4)
    assert gain(trained(owners, setting=setting)[0], hidden(pairs(100, 2))) > 0.2


@pytest.mark.parametrize("params", [{"shrinkages": [100]}, {"share": 0.2}])
def test_each_parameter_changes_the_result(params):
    owners, test = [(pairs(60), pairs(60, 1))], pairs(20, 2)
    usual, other = (scores(trained(owners, **given)[0], test) for given in ({}, params))
    assert (other - usual).norm() > 0.02 * usual.norm()


@pytest.mark.parametrize(("name", "place", "value"), [(TRAIN, 0, 31), (VAL, -1, -1), (VAL, -1, 1e30), (GAINS, 0, 1e30)])
def test_impossible_sums_are_rejected(name, place, value):
    method = Cca(Cca.Params())
    model = method.init(SETTING).tensors[ALL]
    sent = method.train(Client("a", 0, SETTING, model, pairs(30), pairs(9, 1))).tensors
    sent[name][place] = value
    assert method.implausible(sent, model)


def test_the_sums_of_few_images_show_each_image_and_its_caption():
    examples = toys.captioned(64, 200, torch.Generator().manual_seed(0))
    auc, of_members, of_others = attack(cca.Projections(64, 1.0), examples, 20)
    assert auc == of_members == 1 and of_others < 0.5
