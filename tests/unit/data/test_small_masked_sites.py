"""Sites at the level `masks` with few labels: what `label` forecasts, what leaves them, and what the result says."""

import pytest

from quorate.data.selection import labels_tested
from quorate.data.selection import tested_with_masks as forecast
from quorate.schemas.disclosure import MOST_REVEALING
from quorate.schemas.from_events.label_origins import label_origins
from quorate.workers.governance.rare_images import has_rare_images, without_rare_images
from quorate.workers.governance.withheld_scores import allowed_message
from tests.support.chosen_images import Row, batches, labelled
from tests.support.product import Data, Description, Policy, Split, read_owners

MASKS = Policy(protection="masks")
RARE = [Row(f"r{i}.png", "rare", "active" if i < 3 else "test") for i in range(9)]
FOR_TEST = [row._replace(selection="test") for row in batches(6, prefix="t")]


@pytest.mark.parametrize(
    ("rows", "tested"),
    [
        (batches(40), 0),
        (batches(60), 6),
        (batches(40) + FOR_TEST, 10),
        (batches(40) + RARE[:7], 0),
        (batches(40) + RARE, 10),
    ],
    ids=["40 labels", "60 labels", "6 for the test", "a rare class", "a rare class with 6 for the test"],
)
def test_the_forecast_is_what_the_site_tests(rows, tested, tmp_path):
    data = Data.model_validate({"name": "csv", "params": {"file": labelled(tmp_path / "a", rows)}})
    left, hidden = without_rare_images(read_owners(data, seed=0, cache=tmp_path / "cache", site="north"), MASKS)
    north = left.clients["north"]
    assert len(north.parts.test) == tested
    rare = ["rare"] if RARE[0] in rows else []
    assert forecast([(row.label, row.selection) for row in rows], MASKS.smallest_count) == (tested, rare)
    assert list(hidden) == ([] if tested else rare) and not has_rare_images([north], MASKS)
    assert "rare" not in {north.images.classes[label] for label in north.images.labels[north.parts.train]}


@pytest.mark.parametrize(("labels", "is_said"), [(40, True), (60, False)])
def test_the_forecast_for_any_run_says_when_masks_leave_no_test(labels, is_said):
    assert ("masks" in str(labels_tested(row.selection for row in batches(labels)))) == is_said


@pytest.mark.parametrize(("drawn", "told"), [(4, (0, 0)), (5, (27, 5)), (0, (27, 0))])
def test_no_small_count_of_random_labels_leaves_the_site(drawn, told):
    splits = {"east": Split(train=27 + drawn, chosen=27, drawn=drawn)}
    description = Description(site="east", clients=splits, held_out=splits, classes=("a", "b"), fingerprint="f")
    sent = allowed_message(description, MASKS, MOST_REVEALING, is_training=False)
    assert {(own.chosen, own.drawn) for own in (*sent.clients.values(), *sent.held_out.values())} == {told}


def test_images_of_a_first_batch_are_not_called_hard_and_no_share_is_made_up():
    said = label_origins([{"train": 28, "chosen": 28}, {"train": 29}]).sentence()
    assert "28" in said and "29" in said and "hard" not in said and "random" not in said
