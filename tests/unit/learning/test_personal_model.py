"""A personal model keeps the classes that its owner lacks, on Gaussian classes."""

import pytest
import torch
from torch.nn import functional

from quorate.learning.linear.own_model import fit_alone
from quorate.learning.linear.personal_model import PersonalModel, adapt, fits
from quorate.learning.objectives import log_odds
from quorate.plugin import Examples

CENTRES = 2.2 * torch.eye(4, 30)
LAST = 3


def draw(counts, seed):
    y = torch.arange(4).repeat_interleave(torch.tensor(counts))
    return Examples(3 + CENTRES[y] + torch.randn(len(y), 30, generator=torch.Generator().manual_seed(seed)), y)


def ideal(x):
    """The Bayes classifier for classes of equal size."""
    return (x - 3) @ CENTRES.T


def accuracy(model, examples):
    return float((model(examples.x).argmax(dim=1) == examples.y).float().mean())


def tensors_for(joint, counts, *, balanced=False, is_cached=True):
    train, val = draw(counts, 0), draw([count // 3 for count in counts], 1)
    own = fit_alone(train, val, torch.zeros(4, 30), balanced=balanced)
    return adapt(joint(val.x), own if is_cached else None, train.y, val.y, balanced)


def as_in_earlier_releases(tensors):
    return {name: tensor for name, tensor in tensors.items() if name not in ("kept", "doubt", "temperature")}


@pytest.mark.parametrize("options", [{}, {"balanced": True}, {"is_cached": False}])
@pytest.mark.parametrize("counts", [(120, 30, 30, 0), (120, 30, 30, 2), (1200, 600, 600, 12)])
def test_a_class_with_few_images_or_none_is_still_found(counts, options):
    model, last = PersonalModel(ideal, tensors_for(ideal, counts, **options)), draw((0, 0, 0, 1000), 2)
    assert accuracy(model, last) > 0.85 * accuracy(ideal, last)


def test_it_still_gains_in_the_owners_own_mix():
    tensors, own = tensors_for(ideal, (120, 30, 30, 0)), draw((4000, 1000, 1000, 0), 2)
    models = (PersonalModel(ideal, t) for t in (tensors, as_in_earlier_releases(tensors)))
    gain, gain_of_forgetting = (accuracy(model, own) - accuracy(ideal, own) for model in models)
    assert gain > gain_of_forgetting / 3 > 0.01


@pytest.mark.parametrize("excess", [5, 100])
def test_a_joint_model_that_sees_the_missing_class_everywhere_does_not_spoil_it(excess):
    def joint(x):
        return ideal(x) + excess * torch.eye(4)[LAST]

    model, own = PersonalModel(joint, tensors_for(joint, (120, 30, 30, 0))), draw((400, 100, 100, 0), 2)
    assert accuracy(joint, own) < 0.6 and accuracy(model, own) > 0.7


def test_a_label_that_the_owner_lacks_is_still_found():
    def joint(x):
        return functional.pad(ideal(x) - 2.2**2 / 2 - 1, (0, 1))

    train, val = (Examples(e.x, torch.eye(4)[e.y].bool()) for e in (draw((90, 30, 30, 0), 0), draw((30, 9, 9, 0), 1)))
    tensors = adapt(log_odds(joint(val.x)), fit_alone(train, val, torch.zeros(4, 30)), train.y, val.y, False)
    models = joint, PersonalModel(joint, tensors), PersonalModel(joint, as_in_earlier_releases(tensors))
    x = draw((0, 0, 0, 1000), 2).x
    by_joint, by_personal, by_earlier = (int((log_odds(model(x))[:, LAST] > 0).sum()) for model in models)
    assert by_personal > 0.85 * by_joint > 2 * by_earlier
    assert fits(tensors, 5, 30)


def test_a_stored_model_without_kept_classes_is_the_plain_blend():
    tensors, x = tensors_for(ideal, (120, 30, 30, 0)), draw((2, 2, 2, 2), 2).x
    stored = as_in_earlier_releases(tensors)
    expected = stored["factor"] * ideal(x) + functional.normalize(x) @ stored["weight"].T + stored["bias"]
    torch.testing.assert_close(PersonalModel(ideal, stored)(x), expected)
    assert fits(stored, 4, 30) and fits(tensors, 4, 30)
    assert not fits(stored | {"kept": tensors["kept"]}, 4, 30)
    assert not fits(tensors | {"kept": torch.ones(9)}, 4, 30)
