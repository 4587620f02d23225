"""A table that `quorate label` of commit 6aef4b13 (0.39.0) wrote goes on. It has no log and no hashes.

Its second sitting was killed with one answer in the journal, and three open images in its batch.
"""

import hashlib
import tarfile
from pathlib import Path

import pytest

from quorate import DataError
from tests.support.labelling import answer, opened, rows_of, save
from tests.support.product import Choices

ARCHIVE = Path("archive")
TABLE = ARCHIVE / "labels.csv"


@pytest.fixture(autouse=True)
def _sample(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    with tarfile.open(Path(__file__).with_name("labels_of_0_39.txz")) as sample:
        sample.extractall(filter="data")


def test_it_goes_on_with_its_options_its_batch_and_its_unwritten_answer():
    before = [*rows_of(TABLE), {"path": "2_amber8.png", "label": "amber", "group": "2", "selection": "active"}]
    stale = TABLE.read_text()
    with opened(ARCHIVE, classes=(), size=None, backbone=None) as session:
        assert session.classes == ("blue", "amber", "rare")
        waiting = [session.path(image).name for image in session.batch().open]
        assert waiting == ["0_amber0.png", "5_amber22.png", "3_amber12.png"]
        for row, old in zip(rows_of(TABLE), before, strict=True):
            content = (ARCHIVE / old["path"]).read_bytes()
            assert row == old | {"sha256": hashlib.sha256(content).hexdigest(), "bytes": str(len(content))}
        answer(session, 3)
    after = rows_of(TABLE)
    save(TABLE, stale)
    with opened(ARCHIVE, classes=()):
        assert rows_of(TABLE) == after


def test_a_row_whose_file_is_missing_takes_no_namesake_and_gets_its_hash_when_the_file_returns():
    (ARCHIVE / "other").mkdir()
    (ARCHIVE / "2_blue9.png").rename(ARCHIVE / "other/2_blue9.png")
    with pytest.raises(DataError, match="--match path"), opened(ARCHIVE, classes=()):
        pass
    with opened(ARCHIVE, classes=(), choices=Choices(match="path")):
        assert (rows_of(TABLE)[0]["path"], rows_of(TABLE)[0]["sha256"]) == ("2_blue9.png", "")
    (ARCHIVE / "other/2_blue9.png").rename(ARCHIVE / "2_blue9.png")
    with opened(ARCHIVE, classes=()) as session:
        assert rows_of(TABLE)[0]["sha256"] and session.progress().labelled == 6


def test_it_is_refused_without_its_column_selection():
    save(TABLE, [{"path": row["path"], "label": row["label"]} for row in rows_of(TABLE)])
    with pytest.raises(DataError, match="selection"), opened(ARCHIVE, classes=()):
        pass
