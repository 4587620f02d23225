"""`quorate adapt` where 6 % of the images have a class that is hard to tell from the other."""

import json
import shutil
from pathlib import Path

import numpy as np
import pytest
from PIL import Image

import quorate
from quorate import ConfigError
from quorate.use.adapting.shares import class_shares
from tests.support.site_federation import command

COLOURS = {"boat": (120, 120, 120), "fish": (150, 110, 110)}
FOLDERS = {"data/north": (94, 6), "data/south": (94, 6), "few": (94, 6), "new": (282, 18), "five": (5, 5)}


@pytest.fixture(scope="module", autouse=True)
def given(tmp_path_factory):
    random = np.random.default_rng(0)
    with pytest.MonkeyPatch.context() as patch:
        patch.chdir(tmp_path_factory.mktemp("shares"))
        for folder, counts in FOLDERS.items():
            for (name, colour), count in zip(COLOURS.items(), counts, strict=True):
                Path(folder, name).mkdir(parents=True)
                for number in range(count):
                    pixels = (colour + random.normal(0, 15, 3) + random.normal(0, 30, (8, 8, 3))).clip(0, 255)
                    Image.fromarray(pixels.astype(np.uint8)).resize((32, 32)).save(f"{folder}/{name}/{number}.png")
        experiment = {
            "data": {"params": {"root": "data"}, "partition": "by_domain"},
            "model": {"backbone": "tiny"},
            "method": "logistic",
            "use_all_labels": True,
            "rounds": {"versions": 12, "in_flight": 2, "quorum": 2, "floor": 1},
            "evaluate": {"every": 12, "alone": False},
        }
        yield quorate.run(experiment, name="given", verbose=False)


def accuracy(model, images="new"):
    return quorate.evaluate(model, images).scores.accuracy.value


def adapt(*words):
    done = command("adapt", *words)
    assert done.exit_code == 0, done.output
    assert max(map(len, done.stdout.splitlines())) <= 80
    return " ".join(done.output.split())


def card(folder):
    return Path(folder, "README.md").read_text(encoding="utf-8")


def test_a_loss_of_plain_accuracy_is_shown_with_its_cause_and_its_cure():
    said = adapt("given", "few", "--to", "equal")
    assert accuracy("equal") < accuracy("given") - 0.1
    check = quorate.load("equal").adaptation.check
    assert check.plain_given.before == pytest.approx(accuracy("given", "few"))
    assert check.plain_given.after == pytest.approx(accuracy("equal"), abs=0.1)
    assert f"the adapted model {100 * check.given.after:.1f} % {100 * check.plain_given.after:.1f} %" in said
    for text in (said, card("equal")):
        assert "In plain accuracy, the adapted model is worse than the original model." in text
        assert "fish 6 %" in text and "equally common" in text
    assert "--keep-shares" in said
    (step,) = json.loads(Path("equal/config.json").read_bytes())["adaptations"]
    assert step["shares"] == {"of": pytest.approx({"boat": 0.94, "fish": 0.06}), "source": "images", "kept": False}
    assert step["check"]["plain_given"]["gain"] == check.plain_given.gain


def test_the_plain_accuracy_holds_with_the_shares_of_the_images():
    said = adapt("given", "few", "--to", "kept", "--keep-shares")
    assert accuracy("kept") > accuracy("given") - 0.02
    for text in (said, card("kept")):
        assert "keeps the shares in your images" in text and "equally common" not in text


def test_five_images_of_each_class_get_the_shares_of_the_run(capsys):
    equal = quorate.adapt("given", "five", to="five-equal")
    assert "the shares in the original model's run, adapt again with keep_shares=True" in capsys.readouterr().err
    assert equal.adaptation.check.plain_given and accuracy(equal) < accuracy("given") - 0.1
    kept = quorate.adapt("given", "five", to="five-kept", keep_shares=True, verbose=False)
    assert kept.adaptation.shares.of == pytest.approx({"boat": 0.94, "fish": 0.06})
    assert accuracy(kept) > accuracy("given") - 0.02


def test_without_the_run_the_user_is_asked_for_the_share(tmp_path, monkeypatch):
    five, new, before = Path("five").absolute(), Path("new").absolute(), accuracy("given")
    shutil.copy("runs/given/adapter.safetensors", tmp_path)
    monkeypatch.chdir(tmp_path)
    said = adapt("adapter.safetensors", str(five), "--to", "equal", "--keep-shares")
    assert "no shares to keep" in said and "equally common" in said and "--share CLASS=0.05" in said
    assert "shares" not in json.loads(Path("equal/config.json").read_bytes())["adaptations"][0]
    adapt("adapter.safetensors", str(five), "--to", "named", "--share", "fish=0.06")
    assert accuracy("named", new) > before - 0.02
    assert "keeps the shares that you named" in card("named")


def test_classes_that_are_not_named_divide_the_rest_by_their_images(given):
    shares = class_shares(given._opened, ["boat", "boat", "boat", "star", "fish"], {"fish": 0.2})
    assert shares.of == pytest.approx({"boat": 0.6, "fish": 0.2, "star": 0.2})


def test_a_share_finds_its_class_in_another_spelling(given):
    assert class_shares(given._opened, ["boat", "fish"], {"Fish": 0.1}).of == pytest.approx({"boat": 0.9, "fish": 0.1})


def test_shares_may_leave_a_part_for_a_class_without_images(given):
    shares = class_shares(given._opened, ["boat", "star"], {"boat": 0.6, "star": 0.2})
    assert shares.of == pytest.approx({"boat": 0.75, "star": 0.25})
    with pytest.raises(ConfigError, match=r"add up to 1\.2"):
        class_shares(given._opened, ["boat", "star"], {"boat": 0.6, "star": 0.6})


def test_a_class_that_the_kept_shares_silence_is_named():
    said = adapt("given", "few", "--to", "silent", "--share", "fish=0.000001")
    assert "the adapted model never names fish." in said and "never names fish" in card("silent")


@pytest.mark.parametrize(
    ("shares", "cause"),
    [
        (["fish"], "needs a class and a number"),
        (["fish=6%"], "needs a class and a number"),
        (["fish=6"], "not between 0 and 1"),
        (["fish=0"], "not between 0 and 1"),
        (["fish=nan"], "not between 0 and 1"),
        (["star=0.1"], "no image has that class"),
        (["fish=0.1", "boat=0.5"], "add up to 0.6"),
        (["fish=0.1", "fish=0.2"], "has two shares"),
        (["fish=0.1", "Fish=0.2"], "has two shares"),
    ],
)
def test_wrong_shares_are_refused(shares, cause):
    error = command("adapt", "given", "five", "--to", "never", *(f"--share={share}" for share in shares)).exception
    assert isinstance(error, ConfigError) and cause in error.message


@pytest.mark.parametrize("wrong", [{"shares": True}, {"shares": {"fish": "few"}}, {"keep_shares": {"fish": 0.1}}])
def test_wrong_types_of_shares_are_refused(wrong):
    with pytest.raises(ConfigError, match="share"):
        quorate.adapt("given", "five", to="never", **wrong)
