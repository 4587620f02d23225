"""A key holder's database and a keyring, as release 0.3 wrote them, keep working."""

import json
import sqlite3
from contextlib import closing
from pathlib import Path

import pytest

from quorate.infra.access.keyring import read_keyring
from quorate.schemas.errors import MaskRefused
from quorate.schemas.privacy import MaskRequest
from tests.support.product import KeyHolder

SAMPLE = json.loads(Path(__file__).with_name("keys_of_0_3.json").read_text(encoding="utf-8"))


def test_a_key_holder_opens_its_seeds_and_remembers_their_sum(tmp_path):
    with closing(sqlite3.connect(tmp_path / "key-holder.sqlite")) as db:
        db.executescript("\n".join(SAMPLE["key_holder"]))
    holder, request = KeyHolder(tmp_path), MaskRequest.model_validate(SAMPLE["request"])
    with pytest.raises(MaskRefused, match="another sum"):
        holder.sum_masks(MaskRequest(terms=request.terms, seeds=request.seeds[:2]))
    assert holder.sum_masks(request).hex() == SAMPLE["sum"]


def test_a_keyring_signs_as_before(tmp_path):
    (tmp_path / "keyring.json").write_text(json.dumps(SAMPLE["keyring"]), encoding="utf-8")
    assert read_keyring(tmp_path).sign_task("_pool", "task") == SAMPLE["signature"]
