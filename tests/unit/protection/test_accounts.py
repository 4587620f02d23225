"""What a protection tells reports and `check`."""

import pytest

from quorate.protection.choice import promise_of, protection_of
from quorate.protection.price import expected_price
from quorate.schemas.events import StartedEvent
from quorate.schemas.privacy import SPLIT_NUMBERS
from tests.support.toys import written

THREE = {"sites": ("a", "b", "c"), "rounds": {"versions": 10, "in_flight": 3, "quorum": 3, "floor": 3}}


@pytest.mark.parametrize("has_masks", [False, True])
@pytest.mark.parametrize("unit", ["image", "client"])
def test_noise_that_owners_make_together_assumes_that_they_keep_their_parts_secret(unit, has_masks):
    protection = protection_of(written(privacy={"epsilon": 8, "unit": unit}, secure_aggregation=has_masks, **THREE))
    said = " ".join(protection.assumptions(protection.budget.spent(10, 1.0)))
    assert ("3 owners per sum" in said) == has_masks


@pytest.mark.parametrize(("method", "is_cheaper"), [("clipped_logistic", True), ("fedclip", False)])
def test_masks_lower_the_price_of_noise_only_if_the_owners_share_it(method, is_cheaper):
    asked = {"method": {"name": method}, "privacy": {"epsilon": 2}, **THREE}
    alone, masked = (expected_price(written(secure_aggregation=masks, **asked)) for masks in (False, True))
    assert (alone != masked) == is_cheaper


def test_split_numbers_are_named_even_if_the_experiment_is_not_on_record():
    assert SPLIT_NUMBERS in promise_of(StartedEvent(split_numbers=True))
