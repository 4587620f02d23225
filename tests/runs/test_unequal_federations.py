"""Draws federations with very unequal owners and classes, and holds what Quorate says against fresh images.

All owners draw each class from one distribution, so the fresh images give the true score of any mix of classes.
The classes are colours. The rare one has a name that zero-shot does not know.
"""

import re
from collections import Counter
from dataclasses import dataclass
from functools import cached_property
from pathlib import Path

import numpy as np
import pytest
from PIL import Image

import quorate
from quorate.reports import _result
from quorate.schemas.from_events.short_names import short_names_in, shortened
from tests.support.product import model_card, read_adapter, read_journal, run_document
from tests.support.toys import COLOURS

RARE, FRESH = "defect", 100
CENTRES = COLOURS | {RARE: (230, 30, 130)}
METHODS = {"logistic": {}, "fedclip": {"preset": "narrow"}}
EDITS = {
    "as written": {},
    "masks": {"secure_aggregation": True},
    "no folds": {"use_all_labels": False},
    "privacy": {},
}
KINDS = [(method, edit) for edit in EDITS for method in METHODS if (method, edit) != ("fedclip", "privacy")]


def draw_images(root, counts, generator):
    for name, count in counts.items():
        (root / name).mkdir(parents=True)
        for _ in range(count):
            pixels = CENTRES[name] + generator.normal(0, 40, 3) + generator.normal(0, 40, (8, 8, 3))
            file = root / name / f"{generator.bytes(6).hex()}.png"
            Image.fromarray(pixels.clip(0, 255).astype(np.uint8)).save(file)


def draw_owners(generator):
    """The images per class of a large owner, a middling one, and two or three tiny ones."""
    shares = generator.dirichlet([3, 3, 3])
    sizes = [
        generator.integers(100, 200),
        generator.integers(8, 30),
        *generator.integers(1, 5, generator.integers(2, 4)),
    ]
    names = ("clinic", "hospital", "north", "south", "west")
    owners = {
        name: Counter(generator.choice(list(COLOURS), n, p=shares).tolist())
        for name, n in zip(names, sizes, strict=False)
    }
    owners["clinic"][RARE] = int(generator.integers(3, 16))
    return owners


@pytest.fixture(scope="module")
def fresh(tmp_path_factory):
    root = tmp_path_factory.mktemp("fresh")
    draw_images(root, dict.fromkeys(CENTRES, FRESH), np.random.default_rng(1000))
    return sorted(root.glob("*/*.png"))


@dataclass
class Truth:
    """A model on the fresh images."""

    model: quorate.Result
    files: list[Path]

    @cached_property
    def probabilities(self):
        return self.model.predict_proba(self.files).reshape(len(CENTRES), FRESH, -1)

    @cached_property
    def recall(self):
        return {name: np.mean(self.probabilities[c].argmax(axis=1) == c) for c, name in enumerate(sorted(CENTRES))}

    def accuracy(self, counts):
        return sum(self.recall[name] * count for name, count in counts.items()) / counts.total()

    def confidence(self, counts):
        return np.average(self.probabilities.max(axis=2).mean(axis=1), weights=[counts[c] for c in sorted(CENTRES)])


@pytest.mark.parametrize("seed", range(len(KINDS)))
def test_init_the_result_and_the_card_hold_on_fresh_images(seed, fresh, tmp_path, monkeypatch, capsys):
    monkeypatch.chdir(tmp_path)
    (method, edit), generator = KINDS[seed % len(KINDS)], np.random.default_rng(seed)
    owners = draw_owners(generator)
    for name, counts in owners.items():
        draw_images(Path("images", name), counts, generator)
    experiment = quorate.init("images", method=method, epsilon=8 if edit == "privacy" else None)
    of_init = capsys.readouterr().err
    experiment["model"] = {"backbone": "tests.support.toys:ToyBackbone", "zero_shot_for_visitors": 0.75}
    experiment["method"]["params"] = METHODS[method]
    brief = {"evaluate": {"every": 0}} | ({"rounds": {"versions": 6}} if method == "fedclip" else {})
    result = quorate.run(experiment | brief | EDITS[edit], verbose=False)
    visitors = quorate.load(result.folder, variant="visitors", plugins=[experiment["model"]["backbone"]])
    report, truth = shortened(result.details, short_names_in(read_journal(result.folder))), Truth(result, fresh)
    said = "\n".join(
        [
            *_result.result(report),
            *_result.remarks(report),
            *run_document.of_run(report, []).answers,
            *run_document.worries(report),
        ]
    ).replace("\xa0", " ")
    check_init(of_init, report, is_edited=bool(EDITS[edit]))
    check_accuracy(said, card_of(result), report, truth)
    check_warnings(said, report, truth, owners)
    check_visitors(said, truth, Truth(visitors, fresh))


def card_of(result):
    facts, events = read_adapter(result.adapter_file).facts, tuple(read_journal(result.folder))
    return model_card.write(model_card.CardData(facts, result.details, events, None, 0)).replace("\\", "")


def named(text, pattern, names):
    """Those of the names that follow the pattern in its line."""
    return {name for line in re.findall(f"{pattern}.*", text) for name in names if name in line}


def check_init(said, report, *, is_edited):
    assert "gives the class away" not in said
    unscored = {name for name, accuracy in report.accuracy.final.items() if accuracy is None}
    assert is_edited or named(said, "no score", report.accuracy.final) == unscored


def check_accuracy(said, card, report, truth):
    tested = Counter({c.name: c.images for c in report.classes})
    right = sum(count for true, taken, count in report.confusion if true == taken)
    for text in (said, card):
        pattern = r"([\d.]+) % on (\d+) test images \(95 % interval (\d+) to (\d+)\)"
        value, images, low, high = re.search(pattern, " ".join(text.split())).groups()
        assert (value, int(images)) == (f"{100 * (right / tested.total()):.1f}", tested.total())
        slack = 3  # about two standard errors of the fresh images
        score = report.headline.score
        assert (int(low), int(high)) == pytest.approx((100 * score.low, 100 * score.high), abs=1)
        assert 100 * score.low - slack <= 100 * truth.accuracy(tested) <= 100 * score.high + slack
    if report.cross_validated:
        assert "probabilities are calibrated" in card
        calibrating = read_adapter(truth.model.adapter_file).facts.doubt.calibrating
        assert calibrating == tested.total() - report.reliability.images > 0.7 * tested.total()
        assert truth.confidence(tested) == pytest.approx(truth.accuracy(tested), abs=0.07)


def check_warnings(said, report, truth, owners):
    assert all(truth.recall[name] < 0.5 for name in named(said, "(?:never finds|rarely finds|wiped out)", CENTRES))
    assert all(name in said for name, recall in truth.recall.items() if recall < 0.05)
    tiny = [name for name, counts in owners.items() if counts.total() < 5]
    assert not named(said, "(?:no better than|hurt|worse|far fewer)", tiny)
    if "made the model worse" in said:
        assert truth.accuracy(sum(owners.values(), Counter())) < report.overall.zero_shot


def check_visitors(said, main, visitors):
    lost = {name for name, recall in main.recall.items() if visitors.recall[name] < min(recall / 2, recall - 0.2)}
    assert lost <= named(said, "for visitors", CENTRES)
