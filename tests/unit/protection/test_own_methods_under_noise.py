"""A method from outside gets its noise from Quorate, whatever it states."""

import numpy as np
import pytest
import torch

from quorate import ConfigError
from quorate.api.functions import read
from quorate.learning.privacy.routes import takes_noisy_steps, vouched_traits
from quorate.protection.choice import protection_of
from quorate.schemas.errors import Refused
from quorate.schemas.privacy import Instructions
from quorate.workers.scoring.scorer import Scorer
from tests.support import own_methods
from tests.support.noisy_steps import labelled, releases
from tests.support.product import ALL, fingerprint, plan
from tests.support.protected_round import job_with
from tests.support.toys import client, experiment, setting, written

PRIVACY = {"epsilon": 8, "unit": "image"}
JOB = job_with(Instructions(noise_multiplier=1.0))
LEAKING = {
    "SendsItsMean": "`train`",
    "ClaimsToClip": "`train`",
    "HidesItsClass": "",
    "ReplacesItsTraining": "`train`",
    "TrainsMany": "`train_many`",
    "WeighsExactly": "`train`",
    "ExactSums": "",
    "Unclipped": "`train`",
    "OwnHead": "`build`",
    "OwnAdapter": "`__init__`",
    "Pools": "",
}


def made(name, **params):
    kind = getattr(own_methods, name)
    return kind(kind.Params(**params))


def named(name):
    return {"name": f"{own_methods.__name__}:{name}"}


@pytest.mark.parametrize("name", LEAKING)
def test_a_method_whose_own_code_reads_the_images_is_refused_before_the_run(name):
    with pytest.raises(ConfigError, match=f"privacy per image .*{name}.*{LEAKING[name]}"):
        plan(experiment(method=named(name), privacy=PRIVACY))


@pytest.mark.parametrize("has_masks", [False, True])
@pytest.mark.parametrize("name", LEAKING)
def test_an_owner_refuses_it_too(name, has_masks):
    asked = written(method=named(name), privacy=PRIVACY, secure_aggregation=has_masks)
    with pytest.raises(Refused):
        protection_of(asked).mechanism(made(name)).check(JOB)


@pytest.mark.parametrize("name", ["PlainSteps", "HalfSteps", "OwnGate"])
def test_the_images_of_a_method_without_its_own_training_reach_its_update_only_through_the_noise(name):
    checked = plan(experiment(method=named(name), privacy=PRIVACY, model={"standardise": False}))
    of = setting(checked.experiment)
    incoming = checked.method.init(of).tensors[ALL]

    def update(count, seed):
        owner = client(of, "a", incoming, train=labelled(of, count, seed), val=labelled(of, 5, seed + 1))
        checked.mechanism.check(JOB)
        (found,) = checked.mechanism.train(JOB, [owner])
        return fingerprint(found.tensors), found.weight, found.metrics, any(map(torch.any, found.tensors.values()))

    with releases() as first:
        ours = update(40, seed=1)
    with releases(first):
        theirs = update(11, seed=7)
    assert ours == theirs and ours[-1]
    assert update(40, seed=1) != ours


def test_a_subclass_takes_no_route_that_its_parameters_rule_out():
    assert takes_noisy_steps(made("HalfSteps", preset="narrow"))
    assert not takes_noisy_steps(made("HalfSteps", preset="narrow", track_error=True))


def test_a_subclass_cannot_declare_an_exact_personal_model_private():
    method = made("ClaimsNoisyState")
    assert takes_noisy_steps(method) and not vouched_traits(method).noisy_state


@pytest.mark.parametrize(("name", "inherits"), [("HalfSteps", True), ("OwnGate", False)])
def test_only_another_server_half_inherits_standardised_features(name, inherits):
    asked = read({"sites": ["a", "b"], "method": named(name)}, "r", {})
    assert asked.model.standardise == inherits


def test_one_test_image_changes_no_other_answer_of_a_model_from_outside():
    def centred(x):
        return x - x.mean(dim=0)

    asked = written(method=named("PlainSteps"), privacy=PRIVACY, evaluate={"noisy_scores": True})
    of = setting(asked)
    scorer, examples = Scorer(made("PlainSteps"), of, ALL, {}), labelled(of, 6, seed=0)
    with_it, without = (scorer.logits(centred, examples, np.arange(count)).logits for count in (6, 5))
    assert len(with_it) == 6 and with_it[:5].equal(without)
