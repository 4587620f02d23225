"""More frames of the same patients change neither a run's temperatures, nor its warning, nor its flag."""

import csv
from pathlib import Path

import numpy as np
import pytest
from PIL import Image

import quorate
from quorate.learning.linear import personal_model
from tests.support.product import Evaluations, read_adapter, read_journal
from tests.support.site_federation import Federation
from tests.support.small_runs import JOINT_ONLY

FRAMES = 20


@pytest.fixture(autouse=True)
def folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def table(name, frames, owners=1):
    """The data of 80 training, 20 validation and 20 test patients. Those of the last two have nearly equal frames.

    owners: each has the same training patients, and a share of the frames of every other patient.
    """
    draw, rows = np.random.default_rng(2), []
    Path(name).mkdir()
    for patient, part in enumerate(["train"] * 80 + ["val"] * 20 + ["test"] * 20):
        noise = draw.integers(40, 160, (8, 8, 3))
        picture = noise + np.array([1, 0, -1]) * int(draw.normal(16 * (patient % 2) - 8, 10))
        picture = np.asarray(Image.fromarray(picture.clip(2, 250).astype("u1")).resize((32, 32)))
        for frame in range(owners if part == "train" else frames):
            pixels = picture.copy()
            pixels[0, frame] ^= 1
            Image.fromarray(pixels).save(file := Path(name, f"{patient}-{frame}.png").resolve())
            rows.append((file, ("cat", "dog")[patient % 2], f"p{patient}", part, f"o{frame % owners}"))
    with Path(f"{name}.csv").open("w", newline="") as written:
        csv.writer(written).writerows([("path", "label", "patient", "split", "owner"), *rows])
    columns = {"group": "patient", "split": "split", "domain": "owner"}
    params = {"file": str(Path(f"{name}.csv").resolve()), "columns": columns}
    return {"name": "csv", "params": params, "partition": "by_domain"}


def run(name, frames, owners=1, *, use_all_labels=True, **evaluate):
    asked = {
        "name": name,
        "data": table(name, frames, owners),
        "model": {"backbone": "tiny"},
        "method": "logistic",
        "use_all_labels": use_all_labels,
        "rounds": {"versions": 8, "in_flight": owners, "quorum": owners, "floor": owners},
        "evaluate": JOINT_ONLY | evaluate,
    }
    return quorate.run(asked, verbose=False)


def test_a_run_with_twenty_frames_of_each_patient_says_what_one_with_one_frame_says():
    one, twenty = run("one", 1), run("twenty", FRAMES)
    first, second = one.details.reliability, twenty.details.reliability
    assert second.temperature == pytest.approx(first.temperature, rel=0.1)
    assert (first.grouped_pairs, second.grouped_pairs) == (0, 20 * FRAMES * (FRAMES - 1) // 2)
    assert not any("mislead" in verdict for verdict in (*one.verdicts, *twenty.verdicts))


def test_a_patient_counts_once_whose_frames_are_at_several_owners():
    result = run("shared", FRAMES, owners=4, use_all_labels=False)
    assert result.details.reliability.grouped_pairs == 20 * FRAMES * (FRAMES - 1) // 2
    sums = Evaluations(read_journal(result.folder)).reported(result.version, "doubt").values()
    assert sum(own["validation"]["grouped_pairs"] for own in sums) == 20 * FRAMES * (FRAMES - 1) // 2
    assert sum(own["repeats"] for own in sums) == 20 * (FRAMES - 1)


def test_a_personal_model_is_told_the_pairs_of_its_validation_images(monkeypatch):
    told, measure = [], personal_model.confidence
    monkeypatch.setattr(personal_model, "confidence", lambda *given: told.append(given[2]) or measure(*given))
    run("personal", FRAMES, use_all_labels=False, personal=True)
    assert told == [20 * FRAMES * (FRAMES - 1) // 2]


def test_a_site_that_keeps_its_sums_calibrates_its_copy_on_patients(tmp_path, monkeypatch):
    def temperature(name, frames):
        monkeypatch.chdir(tmp_path)
        federation = Federation(tmp_path / f"run-{name}", {"data": table(name, frames)}, policy={"per_class": False})
        federation.run(method={"name": "logistic"}, evaluate=JOINT_ONLY)
        assert not any(b"repeats" in message for message in federation.received["north"])
        assert any(b"repeats" in message for message in federation.received["south"]) == (frames > 1)
        monkeypatch.chdir(federation.root / "north")
        return read_adapter(quorate.load("r").adapter_file).facts.doubt.temperature

    assert temperature("twenty", FRAMES) == pytest.approx(temperature("one", 1), rel=0.1)
