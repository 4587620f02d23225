"""The table of docs/reference/combinations.md agrees with what is known about the methods."""

from pathlib import Path

import pytest

from quorate import ConfigError
from scripts import feature_table

DOCS = Path(__file__).parents[2] / "docs"


@pytest.mark.parametrize(
    ("method", "feature", "cell"),
    [
        ("logistic", "slow sites", "others go on"),  # a late update still fits into the running sum
        ("logistic", "secure aggregation", "yes: rounds wait, no folds"),  # it needs only sums, of the same owners
        ("logistic", "privacy per owner", "no"),  # its sums must be exact
        ("clipped_logistic", "secure aggregation", "only with privacy per image"),
        ("logistic", "privacy per image", "yes: as `clipped_logistic`, no folds"),
        ("logistic", "captions", "no"),
        ("fedclip", "cross-validation", "yes"),
        ("fedclip", "secure aggregation", "yes: no folds"),  # a running sum keeps a slow site's latest model
        ("fedclip", "privacy per owner", "yes: preset `default`, no folds"),
        ("fedclip", "multi-label data", "yes: preset `default`, no folds"),
        ("fedavg", "privacy per image", "yes"),  # it takes noisy steps
        ("ridge", "privacy per image", "no"),  # its sums must be exact
        ("fedavg", "cross-validation", "no"),
        ("licfl", "secure aggregation", "no"),  # it clusters single updates
        ("feddf", "slow sites", "others go on"),  # it runs at sites, if it gets public images
        ("centralised", "slow sites", "simulation only"),
        ("centralised", "multi-label data", "yes"),
        ("zero_shot", "slow sites", "no rounds"),
    ],
)
def test_a_cell_says_what_follows_from_the_method(method: str, feature: str, cell: str) -> None:
    assert feature_table.cells(method)[feature] == cell


def test_a_misspelt_key_is_not_taken_for_a_refusal(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setitem(feature_table.FEATURES, "masks", {"secure_agregation": True})
    with pytest.raises(ConfigError, match="secure_agregation"):
        feature_table.cells("fedavg")


def test_the_page_is_up_to_date() -> None:
    written = feature_table.pages()
    assert {path: (DOCS / path).read_text() for path in written} == written, "run: make docs"
