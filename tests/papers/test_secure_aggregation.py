"""Secure aggregation with a key holder, which answers over HTTP here: exact sums, and all that it refuses."""

import threading
from concurrent.futures import ThreadPoolExecutor

import numpy as np
import pytest
import torch
import urllib3

from quorate import CodecError, SettingsError, StoreError
from quorate.protection.key_holder import FILE
from quorate.protection.key_holder_client import RemoteKeyHolder, connect
from quorate.protection.key_holder_server import KeyHolderServer
from quorate.protection.steps import fixed_point, masks
from quorate.protection.steps.masked_sum import MASKED, SEALED, sealed_seed, unmasked_sum
from quorate.schemas.errors import MaskRefused
from quorate.schemas.privacy import MAX_SUMMANDS, Enrolment, MaskRequest, Terms
from tests.support.product import KeyHolder, StoreUnavailable
from tests.support.protected_round import QUIET, Round, random_update

TERMS = Terms(run="r", length=2007, threshold=3)
UPDATES = [random_update(i, 30) for i in range(6)]


@pytest.fixture
def server(tmp_path):
    with KeyHolderServer(KeyHolder(tmp_path), "127.0.0.1", 0) as served:
        threading.Thread(target=served.serve_forever, args=(0.01,)).start()
        yield served
        served.shutdown()


@pytest.fixture
def round_(server):
    return Round(server.url, masked=True)


@pytest.fixture
def sent(round_):
    return [round_.send(f"c{i}", update) for i, update in enumerate(UPDATES)]


@pytest.fixture
def holder(server):
    return RemoteKeyHolder(server.url)


@pytest.mark.parametrize("arrived", [(0, 1, 2, 3, 4, 5), (5, 0, 3)])
def test_the_masked_sum_is_exactly_the_sum_of_the_quantised_updates_that_arrived(sent, holder, arrived):
    plain = [np.concatenate([UPDATES[i]["b"].numpy(), UPDATES[i]["w"].numpy().ravel()]) for i in arrived]
    expected = sum(np.rint(update * 2**20 / 8).astype(np.int64) for update in plain)
    assert np.array_equal(unmasked_sum([sent[i] for i in arrived], TERMS, holder), expected)


def test_the_step_is_the_mean_to_half_a_level(round_):
    mean = {name: sum(u[name].double() for u in UPDATES) / 6 for name in ("w", "b")}
    torch.testing.assert_close(round_.step(UPDATES)[0], mean, rtol=0, atol=8 / 2**21)


def test_the_largest_sum_with_the_largest_noise_fits_into_32_bits():
    assert (MAX_SUMMANDS + 500) * fixed_point.LEVELS < 2**31


def test_a_mask_is_the_key_stream_of_chacha20():
    assert masks.mask(bytes(32), 2).tobytes().hex() == "76b8e0ada0f13d90"  # RFC 8439, appendix A.1


def test_the_same_update_gets_another_mask_each_time(round_):
    first, second = (round_.send("a", UPDATES[0])[2][MASKED] for _ in range(2))
    assert (first == second).sum() <= 2


@pytest.mark.parametrize(("value", "message"), [(8.1, "raise secure_aggregation.max_value"), (np.nan, "not finite")])
def test_an_update_that_does_not_fit_is_not_sent(round_, value, message):
    with pytest.raises(CodecError, match=message):
        round_.send("a", {"w": torch.tensor([0.0, -value])})


def test_too_few_updates_are_not_unmasked(round_, sent, holder):
    with pytest.raises(MaskRefused, match="needs 3 to"):
        unmasked_sum(sent[:2], TERMS, holder)
    with pytest.raises(MaskRefused, match="not sealed for"):
        unmasked_sum(sent[:2], TERMS.model_copy(update={"threshold": 2}), holder)
    with pytest.raises(MaskRefused, match="twice"):
        unmasked_sum([*sent[:2], round_.send("c0", UPDATES[0])], TERMS, holder)


@pytest.mark.parametrize(("client", "task", "run"), [("other", "t", "r"), ("c0", "other", "r"), ("c0", "t", "other")])
def test_a_seed_opens_only_for_its_client_task_and_run(sent, holder, client, task, run):
    with pytest.raises(MaskRefused, match="not sealed for"):
        unmasked_sum([(client, task, sent[0][2]), *sent[1:]], TERMS.model_copy(update={"run": run}), holder)


def test_a_seed_enters_one_sum_only_even_after_a_restart(sent, holder, tmp_path):
    first = unmasked_sum(sent[:3], TERMS, holder)
    restarted = KeyHolder(tmp_path)
    for overlapping in (sent[:4], sent[2:]):
        with pytest.raises(MaskRefused, match="already part of another sum"):
            unmasked_sum(overlapping, TERMS, restarted)
    assert np.array_equal(unmasked_sum(sent[2::-1], TERMS, restarted), first)
    assert abs(unmasked_sum(sent[3:], TERMS, restarted)).max() < 3 * 2**20  # the refusals have used no seed up


def test_of_overlapping_sums_that_are_asked_at_once_one_is_given(sent, holder):
    with ThreadPoolExecutor(4) as pool:
        asked = [pool.submit(unmasked_sum, [*sent[:2], third], TERMS, holder) for third in sent[2:]]
    assert sum(isinstance(answer.exception(), MaskRefused) for answer in asked) == 3


def test_with_enrolled_clients_nobody_can_fill_a_sum_with_invented_ones(server, round_, holder):
    enrolment = Enrolment(public_key=holder.public_key(), tokens=server.holder.enrol(["a", "b", "c"]))
    real = [round_.send(client, UPDATES[0], enrolment=enrolment) for client in "abc"]
    borrowed = enrolment.model_copy(update={"tokens": {"c": enrolment.tokens["b"]}})
    for name, claimed in (("x", None), ("c", None), ("c", borrowed)):
        with pytest.raises(MaskRefused, match=f"{name} has no valid token"):
            unmasked_sum([*real[:2], round_.send(name, UPDATES[0], enrolment=claimed)], TERMS, holder)
    assert not (unmasked_sum(real, TERMS, holder) % 3).any()


def test_a_damaged_seed_is_rejected_before_it_can_spoil_a_sum(round_, sent):
    assert round_.rejection(*sent[0]) is None
    sent[0][2][SEALED][20] += 1
    assert round_.rejection(*sent[0]).reason == "key holder"


@pytest.mark.parametrize("privacy", [None, QUIET])
def test_a_sum_with_a_wrong_mask_is_noticed(server, privacy):
    round_ = Round(server.url, masked=True, privacy=privacy)
    sent = [round_.send(client, UPDATES[0]) for client in "abc"]
    sent[0][2][MASKED].zero_()
    with pytest.raises(MaskRefused, match="not valid"):
        round_.open(sent, UPDATES[0])


def test_wrong_huge_and_truncated_requests_are_refused(server, sent):
    good = MaskRequest(terms=TERMS, seeds=[sealed_seed(*one) for one in sent]).model_dump_json()
    bodies = (good[:-9], good.replace(":2007", f":{2**40}"), good.replace('"seeds"', '"weights":[1,0],"seeds"'), good)
    with urllib3.PoolManager(retries=False) as http:
        assert http.request("POST", f"{server.url}/sum", headers={"Content-Length": "9" * 5000}).status == 413
        assert [http.request("POST", f"{server.url}/sum", body=b).status for b in bodies] == [400, 400, 400, 200]


def test_a_missing_or_wrong_key_holder_is_named(server):
    with pytest.raises(SettingsError, match="set QUORATE_KEY_HOLDER"):
        connect("")
    with pytest.raises(SettingsError, match="is not a key holder"):
        connect(f"{server.url}/elsewhere").public_key()
    server.shutdown()
    server.server_close()
    with pytest.raises(StoreUnavailable, match="does not answer"):
        connect(server.url).public_key()


def test_the_key_is_readable_by_its_owner_only_and_never_replaced(tmp_path):
    assert KeyHolder(tmp_path).public_key() == KeyHolder(tmp_path).public_key()
    assert (tmp_path / FILE).stat().st_mode & 0o077 == 0
    (tmp_path / FILE).write_bytes(b"damaged" * 100)
    with pytest.raises(StoreError, match="not a database"):
        KeyHolder(tmp_path)
