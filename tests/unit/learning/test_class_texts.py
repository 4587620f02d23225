"""What a backbone makes of class names, on the bundled CLIP, which reads 22 tokens and knows 24 drawn things."""

from collections.abc import Iterator
from typing import Any

import pytest
import torch
import yaml

from quorate.data.class_names import join_quoted, names_without_words
from quorate.data.shapes.things import THINGS
from quorate.infra.plugins import with_defaults
from quorate.learning.class_texts import (
    REAL_CLIP,
    ClassCheck,
    CutPrompt,
    check_classes,
    cut_prompts,
)
from quorate.learning.setting import agree
from quorate.models import _clip
from quorate.models._clip import is_cut
from quorate.plugin import Backbone, Choice
from quorate.schemas import experiment
from tests.support.product import Features, load, read


@pytest.fixture(scope="module")
def features(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Features]:
    yield Features(load("quorate.models", Choice(name="tiny")), tmp_path_factory.mktemp("cache"))


def _checked(
    features: Features, *classes: str, method: str = "fedclip", prompt: str = "a picture of a {}", **params: object
) -> ClassCheck:
    asked = experiment.Experiment.model_validate(
        {
            "name": "x",
            "sites": ["a"],
            "method": {"name": method, "params": params},
            "model": {"backbone": {"name": "tiny"}, "prompts": [prompt]},
        }
    )
    fingerprint = features.backbone.fingerprint
    setting = agree(experiment.Setting(experiment=asked, classes=classes, fingerprint=fingerprint), features)
    return check_classes(setting, load("quorate.learning.methods", asked.method), features.backbone)


def test_the_things_of_the_demo_are_told_apart(features: Features) -> None:
    assert _checked(features, *THINGS) == ClassCheck(None, ())


def test_words_that_the_bundled_clip_does_not_know_are_refused_with_the_line_that_chooses_a_real_one(
    features: Features,
) -> None:
    refused = _checked(features, "cat", "dog").refused
    assert refused is not None and refused.exit_code == 2
    assert "the classes 'cat' and 'dog' look the same to the CLIP tiny" in str(refused) and REAL_CLIP in str(refused)


def test_the_line_that_chooses_a_real_clip_is_one_of_an_experiment() -> None:
    model = read({"sites": ["a"], "method": "fedclip", **yaml.safe_load(REAL_CLIP)}, None, {}).model
    assert load("quorate.models", model.backbone).params.repo == "google/siglip-base-patch16-224"


@pytest.mark.parametrize(
    ("method", "adapter", "learns"),
    [
        ("fedavg", "linear", True),
        ("ridge", None, True),
        ("gda", None, True),
        ("lora", None, True),
        ("fedavg", "gate", False),
        ("promptfl", None, False),
        ("zero_shot", None, False),
        ("fedavg", "lora", False),
    ],
)
def test_only_a_method_with_a_head_of_its_own_may_learn_classes_of_one_text(
    features: Features, method: str, adapter: str | None, learns: bool
) -> None:
    found = _checked(features, "cat", "dog", method=method, **({"adapter": adapter} if adapter else {}))
    assert (found.refused is None) == learns
    assert any("does not know 'cat' and 'dog'" in warning for warning in found.warnings) == learns


@pytest.mark.parametrize(("adapters", "learns"), [(["linear"], True), (["gate"], False), (["linear", "gate"], False)])
def test_owners_that_keep_their_adapters_may_learn_classes_of_one_text_if_all_have_a_head(
    features: Features, adapters: list[str], learns: bool
) -> None:
    own = {name: {"adapter": name, "clients": [name]} for name in adapters}
    assert (_checked(features, "cat", "dog", method="fedmd", adapters=own).refused is None) == learns


def test_a_prompt_that_is_cut_before_the_class_name_is_refused(features: Features) -> None:
    refused = _checked(features, "boat", "cup", prompt="very " * 30 + "nice picture of a {}").refused
    assert refused is not None and "the prompt is too long" in str(refused)


def test_a_prompt_of_which_only_the_end_is_cut_is_a_warning(features: Features) -> None:
    found = _checked(features, "boat", "cup", prompt="a picture of a {}" + " very" * 30)
    assert found.refused is None
    assert any("does not read the end of the text of 'boat' and 'cup'" in warning for warning in found.warnings)


def test_numbers_as_class_names_are_refused_or_warned_of_with_a_way_to_name_them(features: Features) -> None:
    refused = _checked(features, "1", "2").refused
    assert refused is not None and "use words as names" in str(refused)
    (warning,) = _checked(features, "boat", "cup", "n02951358").warnings
    assert "'n02951358'" in warning and "use words as names" in warning


@pytest.mark.parametrize("name", ["7", "n02951358", "a", "A4", "ab12cd34", "00", "3.1"])
def test_numbers_and_ids_are_no_words(name: str) -> None:
    assert names_without_words([name, "cup"]) == [name]


@pytest.mark.parametrize("name", ["boat", "T-shirt", "MRI", "Süd", "猫", "кот", "x-ray", "boat1", "hot dog", "TV"])
def test_words_are_words_in_any_script(name: str) -> None:
    assert names_without_words([name, "cup"]) == []


def test_numbers_of_something_are_no_words_and_numbers_of_a_model_are_part_of_its_name() -> None:
    assert names_without_words(["class 1", "class_2", "cup"]) == ["class 1", "class_2"]
    assert names_without_words(["Boeing 737", "Boeing 747", "Audi A4", "Audi A5", "iPhone 12", "iPhone 13"]) == []


def test_of_many_names_the_first_are_listed() -> None:
    assert join_quoted(["a"]) == "'a'" and join_quoted(["a", "b", "c"]) == "'a', 'b' and 'c'"
    assert join_quoted([str(n) for n in range(9)]) == "'0', '1', '2', '3', '4', '5' and 3 more"


def test_a_run_whose_texts_are_kept_builds_no_model_to_look_at_them(
    features: Features, monkeypatch: pytest.MonkeyPatch
) -> None:
    _checked(features, *THINGS)
    again = Features(load("quorate.models", Choice(name="tiny")), features.cache.folder)
    monkeypatch.setattr(_clip, "library", None)
    assert _checked(again, *THINGS) == ClassCheck(None, ())


ROOM = 22


@pytest.fixture(scope="module")
def tiny() -> Any:
    return load("quorate.models", Choice(name="tiny"))


def test_a_text_that_fits_exactly_is_read_to_its_end(tiny: Any) -> None:
    fits, one_more = "very " * (ROOM - 1) + "boat", "very " * ROOM + "boat"
    assert tiny.overlong(["a boat", fits, one_more, ""]) == [one_more]
    assert "_model" not in vars(tiny)


def test_classes_whose_name_is_not_read_to_its_end_are_named(tiny: Any) -> None:
    before, behind = "very " * (ROOM - 1) + "{}", "a {}" + " indeed" * ROOM
    assert cut_prompts(tiny, ["boat", "red boat"], ["a picture of a {}", before, behind]) == [
        CutPrompt(before, classes=("red boat",), unread=("red boat",)),
        CutPrompt(behind, classes=("boat", "red boat"), unread=()),
    ]


def test_the_first_place_of_a_name_is_enough(tiny: Any) -> None:
    prompt = "a {}" + " indeed" * ROOM + " a {}"
    assert cut_prompts(tiny, ["boat"], [prompt]) == [CutPrompt(prompt, classes=("boat",), unread=())]


def test_a_backbone_that_does_not_say_what_it_reads_has_no_cuts() -> None:
    silent = with_defaults(type("Silent", (), {})(), Backbone)
    assert cut_prompts(silent, ["boat"], ["very " * 1000 + "{}"]) == []


class Marked:
    """As open_clip's tokenizers of the kind `clips`: start, words, end, padding, and a mark in the last place."""

    context_length, tokenizer_mode = 6, "clips"

    def __call__(self, texts: list[str], context_length: int | None = None) -> Any:
        size = context_length or self.context_length
        words = [5] * min(len(texts[0].split()), size - 3)
        return torch.tensor([[1, *words, 2, *[0] * (size - 3 - len(words)), 9]])


def test_a_mark_in_the_last_place_is_no_cut() -> None:
    assert [is_cut(Marked(), "word " * count) for count in (1, 3, 4)] == [False, False, True]
