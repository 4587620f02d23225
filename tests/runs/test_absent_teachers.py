"""What `perada`, `feddf`, `fedmd` and `zoopfl` do of their own beside a slow or dead owner. In virtual time."""

import json

import pytest
import torch

from quorate.learning.methods.feddf import FedDF
from quorate.learning.methods.fedmd import FedMD
from quorate.learning.methods.perada import PerAda
from quorate.learning.methods.zoopfl import ZooPFL
from tests.support.embedded import run
from tests.support.product import fingerprint
from tests.support.small_runs import events, small
from tests.support.toys import paint

SLOW = "noisy-1"
ROUNDS = {"versions": 10, "in_flight": 4, "quorum": 3, "floor": 2, "grace_s": 0, "min_updates": 2, "keep_latest": True}
ZOOPFL = {"pretrain_versions": 2, "pretrain_epochs": 1, "latent": 4}


@pytest.fixture(scope="module")
def images(tmp_path_factory):
    return paint(tmp_path_factory.mktemp("images"), per_class=6)


@pytest.fixture
def go(images, tmp_path):
    """Runs a method. seconds: of the slow owner's tasks, by their base; the others take one."""

    def ran(method, params, seconds, rounds=ROUNDS, standardise=False, **simulate):
        trace = tmp_path / "trace.json"
        trace.write_text(json.dumps({SLOW: seconds}))
        changes = {
            "method": {"name": method, "params": params},
            "simulate": {"latency": {"name": "trace", "params": {"file": str(trace)}}, **simulate},
            "evaluate": {"every": 0, "alone": False},
            "model": {"backbone": {"name": "tests.support.toys:ToyBackbone"}, "standardise": standardise},
        }
        if method != "zoopfl":
            changes["public"] = {"name": "folder", "params": {"root": str(images)}}
        outcome = run(small(images, rounds=rounds, **changes), tmp_path / "run")
        assert outcome.report.status == "finished", outcome.report.reason
        return outcome

    return ran


@pytest.fixture
def calls(monkeypatch):
    """Records the argument and the result of each call of a method's hook."""

    def watch(method, hook):
        found = []
        real = getattr(method, hook)

        def watched(self, given):
            found.append((given, real(self, given)))
            return found[-1][1]

        monkeypatch.setattr(method, hook, watched)
        return found

    return watch


def models_of(trained, owner):
    """The fingerprints of the models that an owner has ended its tasks with."""
    own = [(client.incoming, update.tensors) for client, update in trained if client.name == owner]
    return [fingerprint({name: t + change[name] for name, t in start.items()}) for start, change in own]


def test_a_slow_owners_latest_model_teaches_in_every_version(go, calls):
    trained, refined = calls(PerAda, "train"), calls(PerAda, "refine")
    go("perada", {"adapter": "gate", "steps": 2}, 2.5)
    slow = models_of(trained, SLOW)
    teaching = [[slow.index(one) for one in map(fingerprint, merged.members) if one in slow] for merged, _ in refined]
    assert teaching == [[], [], [0], [0], [0], [1], [1], [1], [2], [2]]
    assert [len(merged.members) for merged, _ in refined] == [3, 3] + [4] * 8


def test_the_only_owner_of_an_adapter_teaches_the_others_after_it_has_gone(go, calls):
    refined = calls(FedDF, "refine")
    params = {"adapters": {"all": {"adapter": "gate"}, "own": {"clients": [SLOW]}}, "steps": 2}
    gone = {"name": "sessions", "params": {"goes": {SLOW: 1.5}}}
    go("feddf", params, 1, ROUNDS | {"versions": 16, "deadline_s": 1.1}, presence=gone)
    (own,) = (merged for merged, _ in refined if merged.group == "own")
    later = [merged for merged, _ in refined if merged.group == "all"][1:]
    assert len(later) == 14
    assert {fingerprint(merged.others["own"][0]) for merged in later} == {fingerprint(own.members[0])}


def test_the_consensus_has_a_slow_owners_latest_scores_and_the_others_digest_it(go, calls):
    trained = calls(FedMD, "train")
    go("fedmd", {"images": 10}, 2.5)
    sent = {(client.name, client.base): update.tensors["scores"] for client, update in trained}
    got = {client.base: client.incoming for client, _ in trained}
    assert [base for name, base in sent if name == SLOW] == [0, 3, 6, 9]
    # Its first task had no public images. Its answer makes version 3 keep those of version 2.
    assert [int(got[base]["round"]) for base in range(10)] == [0, 1] + [2] * 8
    for version, base_of_slow in {6: 3, 7: 3, 8: 3, 9: 6}.items():
        fresh = [scores for (name, base), scores in sent.items() if base == version - 1 and name != SLOW]
        mean = (sum(fresh) + sent[SLOW, base_of_slow]) / 4
        torch.testing.assert_close(got[version]["scores"], mean)
        assert torch.equal(got[version]["learnt"], got[base_of_slow]["drawn"])


def test_new_public_images_come_as_soon_as_all_owners_are_in_time_again(go, calls):
    trained = calls(FedMD, "train")
    go("fedmd", {"images": 10}, [0.5, 0.5, 2.5] + [0.5] * 7, ROUNDS | {"grace_s": 0.6})
    drawn = {client.base: int(client.incoming["round"]) for client, _ in trained}
    assert list(drawn.values()) == [0, 1, 2, 2, 2, 5, 6, 7, 8, 9]


@pytest.mark.parametrize("seconds", [[3.5], [0.5, 3.5]], ids=["misses the stage", "leaves a model in it"])
def test_nothing_of_the_auto_encoders_stage_counts_after_it(go, calls, seconds):
    trained = calls(ZooPFL, "train")
    outcome = go("zoopfl", ZOOPFL, seconds + [3.5] * 10)
    after = [closed.facts for closed in events(outcome.events, "closed")[2:]]
    first = next(i for i, facts in enumerate(after) if SLOW in dict(facts["updates"]))
    assert first and dict(after[first]["updates"])[SLOW] == 2, "it is asked again as soon as the stage is over"
    assert not any(facts.get("stand_ins") for facts in after[:first])
    assert after[first + 1]["stand_ins"] == [SLOW]
    client, update = next(pair for pair in trained if (pair[0].name, pair[0].base) == (SLOW, 2))
    assert not any(t.any() for t in client.private.values()) and all(t.any() for t in update.private.values())


def test_the_end_waits_for_an_owner_that_was_too_slow_for_the_opening_and_the_auto_encoder(go):
    closings = events(go("zoopfl", ZOOPFL, 30, standardise=True).events, "closed")
    assert [SLOW in dict(closed.facts["updates"]) for closed in closings] == [False] * 8 + [True] * 2


@pytest.mark.parametrize("prepared", [1, 3], ids=["opening", "auto-encoder too"])
def test_the_end_waits_for_an_owner_whose_updates_have_only_prepared_the_training(go, prepared):
    params = ZOOPFL if prepared > 1 else {"pretrain_versions": 0, "latent": 4}
    seconds = [0.5] * prepared + [30] * 10
    outcome = go("zoopfl", params, seconds, ROUNDS | {"min_updates": prepared}, standardise=True)
    bases = [dict(closed.facts["updates"]).get(SLOW) for closed in events(outcome.events, "closed")]
    assert bases == [*range(prepared), *[None] * (9 - prepared), prepared]
