"""The commands of the key holder, and a site that is enrolled with it."""

import subprocess
import sys
from unittest.mock import MagicMock

import pytest
from click.testing import CliRunner

from quorate import ConfigError
from quorate.infra.sites import calls
from quorate.protection.key_holder_client import RemoteKeyHolder, connect
from quorate.protection.steps.masked_sum import MASKED, sealed_seed
from quorate.schemas.privacy import Instructions, MaskRequest, Terms
from quorate.workers.execution.site import read_site
from tests.support.product import KeyHolder, Site, StoreUnavailable, quorate, unpack
from tests.support.toys import paint
from tests.support.worker_bench import Bench

SITE = "data: {params: {root: images}}\nplugins: ['tests.support.toys:ToyBackbone']\n"


@pytest.fixture(scope="module")
def served(tmp_path_factory):
    """A key holder in a process of its own, and the contents of a site.yaml that is enrolled as `north`."""
    folder = tmp_path_factory.mktemp("key-holder")
    command = [sys.executable, "-m", "quorate.cli", "key-holder", "serve", "--port=0", "--folder", folder]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as process:
        try:
            url = process.stdout.readline().strip().removeprefix("QUORATE_KEY_HOLDER=")
            lines = CliRunner().invoke(quorate, ["key-holder", "enrol", "north", "--folder", str(folder)]).stdout
            paint(folder / "images", domains=["flat"])
            (folder / "site.yaml").write_text(SITE + "policy: {protection: none}\n" + lines)
            yield RemoteKeyHolder(url), read_site(folder / "site.yaml")
        finally:
            process.terminate()
    assert process.returncode == 0


def training(served, tmp_path, site="north", public_key=None, **changes):
    masked = {"sites": ("east", "north", "south", "west"), "secure_aggregation": True, "rounds": {"floor": 4}}
    bench = Bench(tmp_path, site=Site(site, served[1]), **masked | changes)
    pool = Bench(tmp_path, "pool")  # the site would refuse to make version 0 of most of these runs
    model = bench.office.put("model", pool.office.blobs.get(pool.model()))
    task = bench.office.task("train", "t", [site], model=model, own=True)
    return bench, task.model_copy(update={"protection": Instructions(public_key=public_key or served[0].public_key())})


def test_the_key_holder_accepts_the_update_of_an_enrolled_site(served, tmp_path):
    bench, task = training(served, tmp_path)
    sent = unpack(bench.office.blobs.get(bench.do(task).results[0].update))
    terms = Terms(run="toy", length=len(sent[MASKED]), threshold=4)
    assert served[0].check(MaskRequest(terms=terms, seeds=[sealed_seed("north", "t", sent)])) is None


@pytest.mark.parametrize(
    ("changes", "reason"),
    [
        ({"secure_aggregation": False}, "sends only masked updates"),
        ({"rounds": {"floor": 2}}, "needs sums of 3 or more"),
        ({"public_key": "ab" * 32}, "another key holder"),
        ({"site": "south"}, "no token for south"),
    ],
)
def test_an_enrolled_site_sends_nothing_with_less_protection(served, tmp_path, changes, reason):
    bench, task = training(served, tmp_path, **changes)
    assert reason in bench.fail(task).message
    assert not list(bench.office.blobs.keys("t/"))


def test_a_site_file_with_two_enrolments_is_refused(tmp_path):
    KeyHolder(tmp_path)
    command = ["key-holder", "enrol", "north", "--folder", str(tmp_path)]
    first, second = (CliRunner().invoke(quorate, command).stdout for _ in range(2))
    (tmp_path / "site.yaml").write_text(SITE + first + second)
    with pytest.raises(ConfigError, match="'key_holder' is there twice"):
        read_site(tmp_path / "site.yaml")
    assert second.startswith("key_holder:  # delete any earlier")


def test_enrolling_one_site_says_that_the_others_need_it_too(tmp_path):
    KeyHolder(tmp_path)
    result = CliRunner().invoke(quorate, ["key-holder", "enrol", "north", "--folder", str(tmp_path)])
    assert "every site" in result.stderr and "every site" not in result.stdout


def test_enrolling_in_a_wrong_folder_makes_no_second_key(tmp_path):
    result = CliRunner().invoke(quorate, ["key-holder", "enrol", "north", "--folder", str(tmp_path)])
    assert "holds no key" in str(result.exception)
    assert not list(tmp_path.iterdir())


def test_an_invited_key_holder_is_not_asked_for_a_sum_of_more_than_64_mib(monkeypatch):
    call = MagicMock(return_value=(200, b""))
    monkeypatch.setattr("quorate.infra.sites.calls.Caller", lambda settings, site: MagicMock(call=call))
    holder, most = connect("site:keys"), 64 * 2**20 // 4  # a masked number has four bytes
    with pytest.raises(ConfigError, match=r"at most 64 MiB.*smaller adapter"):
        holder.check(MaskRequest(terms=Terms(run="toy", length=most + 1, threshold=2), seeds=[]))
    assert not call.called
    holder.check(MaskRequest(terms=Terms(run="toy", length=most, threshold=2), seeds=[]))
    assert call.call_args.args[0] == "check"


def test_an_invited_key_holder_takes_as_many_numbers_in_64_bits(monkeypatch):
    call = MagicMock(return_value=(200, b""))
    monkeypatch.setattr("quorate.infra.sites.calls.Caller", lambda settings, site: MagicMock(call=call))
    holder, most = connect("site:keys"), 64 * 2**20 // 4
    holder.check(MaskRequest(terms=Terms(run="toy", length=most, threshold=2, bits=64), seeds=[]))
    with pytest.raises(ConfigError, match="128 MiB"):
        holder.check(MaskRequest(terms=Terms(run="toy", length=most + 1, threshold=2, bits=64), seeds=[]))


def test_the_signature_of_an_answer_covers_its_attached_bytes():
    inbox, data = MagicMock(), bytes(range(256))
    calls._send_answer(inbox, calls.Request(inbox="@" + 32 * "0", path="sum", body=""), 200, data)
    signed, attachment = inbox.append.call_args.args[2], inbox.append.call_args.kwargs["attachment"]
    assert calls._read_answer(signed, attachment) == (200, data) and calls._read_answer("400 ", b"") == (400, b"")
    for text, other in ((signed, data[::-1]), (signed, b""), ("200 ", data)):
        with pytest.raises(ValueError, match="other bytes"):
            calls._read_answer(text, other)


def test_the_wait_for_an_invited_key_holder_grows_with_the_sum(monkeypatch):
    caller = calls.Caller.__new__(calls.Caller)
    caller._site, caller._keys, caller._bus, caller._state = "keys", MagicMock(), MagicMock(), MagicMock()
    caller._wait = MagicMock(side_effect=StoreUnavailable("no answer"))
    monkeypatch.setattr(calls, "Caller", lambda settings, site: caller)
    with pytest.raises(StoreUnavailable):
        connect("site:keys").sum_masks(MaskRequest(terms=Terms(run="toy", length=7_000_000, threshold=2), seeds=[]))
    in_base64_at_1_mbit_s = 4 * 7_000_000 * 4 / 3 * 8 / 1e6
    assert caller._wait.call_args.args[1] > in_base64_at_1_mbit_s
