"""Of all that leaves a site at the level `noise`, only the noisy numbers depend on its images."""

import json
import shutil
from pathlib import Path

import pytest
from PIL import Image

from quorate.workers.execution import heartbeat
from tests.support.site_federation import Federation
from tests.support.toys import COLOURS, paint

NOISE = {"protection": "noise"}
TABLE = {"name": "csv", "params": {"file": "images/images.csv", "columns": {"group": "patient"}}}
PRIVATE = {"privacy": {"epsilon": 8}, "evaluate": {"every": 2, "personal": True}, "rounds": {"versions": 4}}


def picture(path: Path) -> Path:
    path.parent.mkdir(parents=True, exist_ok=True)
    Image.effect_noise((32, 32), 50).convert("RGB").save(path)
    return path


def one_patient_more(images, rows):
    rows += [(picture(images / f"flat/blue/new{i}.png"), "blue", "newcomer") for i in range(7)]


def a_copy(images, rows):
    rows.append((Path(shutil.copy(rows[0][0], images / "flat/blue/copy.png")), "blue", rows[-1][2]))


def a_truncated_file(images, rows):
    file = picture(images / "flat/blue/cut.png")
    file.write_bytes(file.read_bytes()[:200])
    rows.append((file, "blue", "newcomer"))


def a_file_that_is_no_image(images, rows):
    (file := images / "flat/blue/letter.png").write_text("Dear colleague")
    rows.append((file, "blue", "newcomer"))


def a_lone_image_of_a_new_class(images, rows):
    rows.append((picture(images / "ward/tumour/0.png"), "tumour", "newcomer"))


def an_image_without_a_patient(images, rows):
    rows.append((picture(images / "flat/blue/nobody.png"), "blue", ""))


def only_one_patient(images, rows):
    """With the secret of this test, it trains, so the test part is empty."""
    del rows[2:]


def only_another_patient(images, rows):
    """This one is tested, so the training part is empty."""
    rows[:] = [(file, label, "p11") for file, label, _ in rows[:2]]


def only_an_unknown_class(images, rows):
    rows[:] = [(file, "tumour", patient) for file, _, patient in rows]


NEIGHBOURS = [
    one_patient_more, a_copy, a_truncated_file, a_file_that_is_no_image, a_lone_image_of_a_new_class,
    an_image_without_a_patient, only_one_patient, only_another_patient, only_an_unknown_class,
]  # fmt: skip


def federation_in(root: Path, change=None, policy=NOISE, **keys) -> Federation:
    """North has 15 patients with two images each. All federations of a test have the same paths and secret."""
    shutil.rmtree(root, ignore_errors=True)
    images = paint(root / "north/images", domains=("flat",))
    rows = [(file, file.parent.name, f"p{i // 2}") for i, file in enumerate(sorted(images.rglob("*.png")))]
    if change:
        change(images, rows)
    lines = (f"{file.relative_to(images)},{label},{file.parts[-3]},{patient}" for file, label, patient in rows)
    (images / "images.csv").write_text("\n".join(["path,label,domain,patient", *lines]))
    (root / "north/private").mkdir()
    (root / "north/private/.secret").write_bytes(b"s" * 32)
    return Federation(root, {"policy": policy, "classes": list(COLOURS)}, data=TABLE, share_domains=True, **keys)


def without_chance(sent: bytes):
    """A blob without its numbers, or a message without its time, its noisy counts and the hashes of noisy blobs."""
    if not sent.startswith(b"{"):
        size = int.from_bytes(sent[:8], "little")
        header = json.loads(sent[8 : 8 + size])
        label = header.setdefault("__metadata__", {})
        label["weight"] = float(label.get("weight", 1)) == 1 or "noisy"
        return header, len(sent) - size
    message = json.loads(sent)
    message.pop("seconds", None)
    for result in message.get("results", ()):
        result.get("update", {}).pop("sha256", None)
        result["weight"] = result.get("weight", 1) == 1 or "noisy"
        if counts := result.get("noisy_counts"):
            result["noisy_counts"] = counts | {table: len(counts[table]) for table in ("outcomes", "classes")}
    return message


def seen_of_north(federation: Federation, **changes):
    """All that a run gets from north: in the stream, in the store and in heartbeats."""
    notes, beat = set(), federation.state.beat

    def listening(run, attempt, valid_s, note=""):
        if "north" in attempt:
            notes.update({key for key, value in json.loads(note or "{}").items() if value} - {"work", "active_s"})
        beat(run, attempt, valid_s, note)

    federation.state.beat = listening
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(heartbeat, "INTERVAL_S", 0.002)
        report = federation.run(**PRIVATE | changes).report
    assert (report.status, report.ledger["north"].accepted) == ("finished", 4)
    sent = [json.loads(body) for body in federation.received["north"] if body.startswith(b"{")]
    weights = [result["weight"] for body in sent for result in body.get("results", ()) if "weight" in result]
    assert weights == [1] * 4 or not all(weight.is_integer() for weight in weights), "they are counts"
    return [*map(without_chance, federation.received["north"]), notes]


RUNS = {
    "logistic": ({}, {"method": {"name": "logistic"}}),
    "fedavg without a list": ({"classes": None}, {"method": {"name": "fedavg"}}),
}


@pytest.fixture(scope="module", params=RUNS)
def seen(request, tmp_path_factory):
    """What leaves with the usual images, and a function that gives the same for changed ones."""
    root, (keys, asked) = tmp_path_factory.mktemp("sites") / "root", RUNS[request.param]

    def after(change):
        return seen_of_north(federation_in(root, change, **keys), **asked)

    return after(None), after


@pytest.mark.parametrize("change", NEIGHBOURS)
def test_only_the_noisy_numbers_depend_on_the_images(seen, change):
    usual, after = seen
    assert after(change) == usual
    assert "noisy_counts" in str(usual) and usual[-1] == set()


def test_the_same_comparison_notices_a_copy_at_a_lower_level(tmp_path):
    federations = (federation_in(tmp_path / "root", own, {"protection": "none"}) for own in (None, a_copy))
    usual, changed = (seen_of_north(federation, method={"name": "logistic"}) for federation in federations)
    assert usual[:-1] != changed[:-1]
