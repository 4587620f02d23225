"""An owner's own model against scikit-learn, and its personal model, on Gaussian classes."""

import pytest
import torch
from sklearn.linear_model import LogisticRegression
from torch.nn import functional

from quorate.learning.linear import own_model
from quorate.learning.linear.own_model import OutOfTime, fit_alone
from quorate.learning.linear.personal_model import PersonalModel, adapt
from quorate.plugin import Examples

CENTRES = 1.5 * torch.eye(3, 30)
NO_TEXTS = torch.zeros(3, 30)


def draw(count, seed, shares=(0.75, 0.2, 0.05)):
    generator = torch.Generator().manual_seed(seed)
    y = torch.multinomial(torch.tensor(shares), count, replacement=True, generator=generator)
    return Examples(3 + CENTRES[y] + torch.randn(count, 30, generator=generator), y)


def ideal(x):
    """The Bayes classifier for classes of equal size."""
    return (x - 3) @ CENTRES.T


def accuracy(model, examples):
    return float((model(examples.x).argmax(dim=1) == examples.y).float().mean())


def personal(joint, balanced=False):
    train, val = draw(120, 0), draw(60, 1)
    own = fit_alone(train, val, NO_TEXTS, balanced=balanced)
    return PersonalModel(joint, adapt(joint(val.x), own, train.y, val.y, balanced)), own.head


@pytest.mark.parametrize("images", [20, 200])
@pytest.mark.parametrize("several_labels", [False, True])
def test_the_solver_finds_the_model_of_scikit_learn(images, several_labels):
    train = draw(images, 0, (0.4, 0.3, 0.3))
    y = torch.eye(3)[train.y].bool() if several_labels else train.y
    scores = fit_alone(Examples(train.x, y), Examples(train.x[:0], y[:0]), NO_TEXTS).head(train.x)
    x = functional.normalize(train.x) - functional.normalize(train.x).mean(dim=0)
    x = functional.pad(x / x.square().sum(dim=1).mean().sqrt(), (0, 1), value=own_model.BIAS_INPUT).double()
    reference = LogisticRegression(alpha=own_model.CANDIDATES[0][0], fit_intercept=False, tol=1e-8, max_iter=999)
    expected = reference.fit(x, y[:, 1] if several_labels else y).predict_proba(x)[:, 1]
    found = scores.sigmoid() if several_labels else scores.softmax(dim=1)
    assert found[:, 1].numpy() == pytest.approx(expected, abs=0.02)


def test_a_personal_model_beats_both_the_joint_model_and_the_owner_alone():
    (model, alone), test = personal(ideal), draw(4000, 2)
    assert accuracy(model, test) > max(accuracy(ideal, test), accuracy(alone, test)) + 0.01


def test_a_harmful_joint_model_is_left_out():
    (model, alone), test = personal(lambda x: -5 * ideal(x)), draw(4000, 2)
    assert accuracy(model, test) > accuracy(alone, test) - 0.02


def test_a_balanced_personal_model_finds_more_of_the_rare_class():
    rare = draw(1000, 2, (0.0, 0.0, 1.0))
    assert accuracy(personal(ideal, balanced=True)[0], rare) > accuracy(personal(ideal)[0], rare) + 0.2


def test_one_image_and_no_validation_give_a_finite_model():
    one = draw(1, 0)
    none = Examples(one.x[:0], one.y[:0])
    own = fit_alone(one, none, NO_TEXTS)
    assert accuracy(own.head, one) == 1
    assert PersonalModel(ideal, adapt(ideal(none.x), own, one.y, none.y, True))(one.x).isfinite().all()


def test_fitting_stops_when_the_time_is_up():
    with pytest.raises(OutOfTime):
        fit_alone(draw(9, 0), draw(3, 1), NO_TEXTS, until=0)
