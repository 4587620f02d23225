"""The weights of a published backbone take seconds to hash and to load, so `check` does each once at most."""

from collections import Counter

import quorate
from quorate.models import _clip, _weights_hash
from tests.support.narrow_clips import clip
from tests.support.toys import paint


def test_check_loads_the_weights_once_and_remembers_their_hash(tmp_path, monkeypatch):
    calls, build, hash_of = Counter(), _clip.build, _weights_hash._hash
    monkeypatch.setattr(_clip, "build", lambda found, device: calls.update([device.type]) or build(found, device))
    monkeypatch.setattr(_weights_hash, "_hash", lambda file: calls.update(["hash"]) or hash_of(file))
    monkeypatch.setattr(_weights_hash, "LARGE", 0)
    monkeypatch.setattr(_weights_hash, "SETTLED_S", -10)
    clip(tmp_path, "B/32")
    experiment = {
        "name": "once",
        "method": "logistic",
        "data": {"name": "folder", "params": {"root": str(paint(tmp_path / "images"))}},
        "model": {"backbone": {"name": "open_clip", "params": {"weights": str(tmp_path)}}},
    }
    assert not quorate.check(experiment).problems
    assert (calls["hash"], calls["cpu"]) == (1, 1)
    quorate.check(experiment)
    assert calls["hash"] == 1
