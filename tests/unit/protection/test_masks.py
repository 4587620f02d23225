"""What an owner puts under a mask."""

import pytest

from quorate.plugin import Update
from quorate.protection.mechanism import Outgoing
from quorate.schemas.privacy import Instructions
from tests.support.protected_round import job_with, mechanism_for
from tests.support.toys import written


@pytest.mark.parametrize(("weight", "counted"), [(16.0, 16.0), (4.0, 1.0)])
def test_a_share_is_scaled_by_the_weight_that_leaves_which_is_the_number_of_images_or_one(weight, counted):
    asked = written(secure_aggregation={"running_sum": True})
    share = mechanism_for(asked).share(job_with(Instructions(weight_unit=2.0)), Outgoing("a", Update({}, weight), 16))
    assert share.factor == counted / 2
