"""The card of an export states only what its run has measured, and names stay text."""

import pytest
import torch

from quorate.learning.adapters.lora import Lora
from tests.support.card_data import DESCRIBED, event, told
from tests.support.product import Logistic, model_card

EVALUATED = (
    event("evaluated", "a", 0, accuracy=0.25, zero_shot=0.25, examples=4.0),
    event("evaluated", "b", 0, accuracy=0.5, zero_shot=0.5, examples=4.0),
    event("evaluated", "a", 1, accuracy=0.75, examples=4.0),
    event("evaluated", "b", 1, accuracy=0.25, examples=4.0),
    event("evaluated", "s", 1, accuracy=0.0, examples=10.0),
)


def rows(page: str) -> list[list[str]]:
    return [[cell.strip() for cell in line.strip("|").split("|")] for line in page.splitlines() if line.startswith("|")]


def test_the_card_pools_the_images_of_the_owners_and_gives_each_figure_its_interval() -> None:
    page = model_card.write(told(DESCRIBED, *EVALUATED))
    # 3 + 1 of 8 right, before 1 + 2 of 8. Wilson's interval of 4 of 8 is 0.5 -+ 0.2847; of 0 of 10, 0 to 0.2775.
    assert "50.0 % on 8 test images (95 % interval 21 to 79), against 37.5 %" in page
    assert ["a", "6", "2", "4", "25.0", "75.0 (30-95)"] in rows(page)
    assert ["s (held out)", "–", "–", "10", "–", "0.0 (0-28)"] in rows(page)


def test_the_card_of_one_group_says_that_owners_were_judged_by_their_own() -> None:
    words = "each owner used its own variant, which may be another one."
    assert words in model_card.write(told(DESCRIBED, *EVALUATED, group="cohort-1"))
    assert "its own variant" not in model_card.write(told(DESCRIBED, *EVALUATED))


def test_the_words_of_a_plugin_are_markdown_as_they_stand() -> None:
    page = model_card.write(told(DESCRIBED, method={"name": "fedavg", "params": {"adapter": "lora"}}))
    assert f"Source: {Lora.paper}. Quorate differs" in page
    assert "`" in Logistic.sends and Logistic.sends in model_card.write(told(DESCRIBED, method={"name": "logistic"}))


def test_the_card_of_a_version_that_nobody_evaluated_says_so() -> None:
    page = model_card.write(told(DESCRIBED, *EVALUATED[:2]))
    assert "no owner has reported its accuracy" in page and "95 %" not in page


@pytest.mark.parametrize("examples", [{}, {"examples": 0.0}, {"examples": -4.0}, {"examples": 1e300}])
def test_a_figure_of_impossibly_many_images_is_left_out(examples: dict[str, float]) -> None:
    odd = event("evaluated", "b", 1, accuracy=0.5, **examples)
    page = model_card.write(told(DESCRIBED, EVALUATED[0], EVALUATED[2], odd))
    assert "75.0 % on 4 test images (95 % interval 30 to 96)" in page  # a's 3 of 4 alone
    assert ["b", "6", "2", "4", "–", "50.0"] in rows(page)


def test_the_card_says_whose_the_images_were() -> None:
    sites, pool = ({"sites": s, "transforms": [{"name": "clip"}]} for s in (["a", "b"], None))
    assert "never left the site" in model_card.write(told(event("started", experiment=sites), DESCRIBED))
    page = model_card.write(told(event("started", experiment=pool), DESCRIBED))
    assert "simulation" in page and "never left the site" not in page and "transforms applied to them: clip" in page


def test_names_from_elsewhere_make_no_markdown() -> None:
    page = model_card.write(told(DESCRIBED, classes=["<b>cat", "[dog](http://x) | `"]))
    assert r"\<b\>cat, \[dog\](http://x) \| \`" in page


def test_a_prompt_is_one_line_of_text_whatever_is_in_it() -> None:
    page = model_card.write(told(DESCRIBED, prompts=["a photo of `{}`\n# Heading\n", "a {}"]))
    assert "\nPrompts: `` a photo of `{}` # Heading ``, `a {}`.\n" in page


def test_the_card_names_the_versions_with_which_the_program_was_made() -> None:
    torch_version = torch.__version__.partition("+")[0]
    assert f"\npip install torch=={torch_version} open_clip_torch==" in model_card.write(told(DESCRIBED))
