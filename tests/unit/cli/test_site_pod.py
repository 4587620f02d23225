"""What the pod of a site does before it becomes `quorate join`. tests/kubernetes/ tries it on a cluster."""

import json
import os
import stat
from pathlib import Path

import pytest
from click.testing import CliRunner

from quorate import ConfigError, DataError
from quorate.cli import _containers
from quorate.cli.compose import site_pod
from quorate.infra.disk.file_locks import locked
from quorate.infra.sites import joining
from quorate.infra.sites.invitation import Invitation
from quorate.workers.governance.site_file import SITE_FILE, read_site_file
from tests.support.product import Policy, StoreUnavailable
from tests.support.site_images import write_site_images

ENROLMENT = f"key_holder: {{public_key: '{'ab' * 32}', tokens: {{north: '{'cd' * 32}'}}}}\n"
DATA = {"name": "folder", "params": {"root": "/images"}}


class Started(Exception):
    """The process would now be this command."""


def invite(file, role="site"):
    servers = {"bus": "rediss://127.0.0.1:1/0", "state": "rediss://127.0.0.1:1/1", "s3": "https://127.0.0.1:1"}
    key = f"north:{'0' * 64}:{'1' * 64}"
    Invitation(invitation=1, site="north", role=role, ca="", password="p", key=key, **servers).save(file, "")


@pytest.fixture
def start(tmp_path, monkeypatch):
    """Starts a pod with the mounts in `tmp_path`, and returns the command that it becomes."""

    def become(_, command):
        raise Started(command)

    def run(**values):
        usual = {"role": "site", "invitation": tmp_path / "invitation", "secret": "sent", "site": {"data": DATA}}
        (tmp_path / "values.json").write_text(json.dumps(usual | values, default=str))
        with pytest.raises(Started) as started:
            CliRunner().invoke(_containers.steps, ["join-in-pod", "../values.json"], catch_exceptions=False)
        return started.value.args[0]

    (tmp_path / "site").mkdir()
    invite(tmp_path / "invitation/any.name")
    monkeypatch.chdir(tmp_path / "site")
    monkeypatch.setattr(os, "execvp", become)
    mask = os.umask(0o022)
    yield run
    os.umask(mask)


def reading(images, *options):
    return {"images": images, "source": "archive", "options": options}


def test_each_start_says_that_the_policy_is_a_value(tmp_path, monkeypatch, capsys):
    """`quorate join` then advises changing site.yaml, which the next start would undo."""
    monkeypatch.chdir(tmp_path)
    site_pod._write_site_file(site_pod.Pod(role="site", invitation=tmp_path, secret="sent", site={"data": DATA}))
    assert "`policy`" in capsys.readouterr().err


def test_each_start_takes_the_policy_from_the_values_and_not_from_the_volume(start):
    start(site={"data": DATA, "policy": {"masks": True, "epsilon": 8, "delta": 1e-7}, "keep_days": 9})
    assert read_site_file().policy == Policy(masks=True, epsilon=8, delta=1e-7)
    SITE_FILE.write_text(SITE_FILE.read_text() + "share_domains: true\n")
    start(site={"data": DATA, "policy": {"approve": True}})
    site = read_site_file()
    assert (site.policy, site.keep_days, site.share_domains) == (Policy(approve=True), None, False)


def test_the_images_are_read_anew_only_when_their_values_change(start, tmp_path):
    write_site_images(images := tmp_path / "images")
    start(site={"policy": {"masks": True}}, reading=reading(images))
    first = read_site_file().data
    rows = [f"{file.relative_to(images)},{file.parent.name}" for file in sorted(images.glob("*/*.png"))]
    (table := images / "labels.csv").write_text("\n".join(["path,label", *rows]))
    start(site={"policy": {"approve": True}}, reading=reading(images))
    assert (read_site_file().data, read_site_file().policy) == (first, Policy(approve=True))
    start(site={"policy": {"approve": True}}, reading=reading(table, "--rename", "red=warm"))
    site = read_site_file()
    assert Path(site.data.params["file"]).resolve() == table.resolve()
    assert "warm" in site.data.model_dump_json() and site.policy == Policy(approve=True)


def test_a_wrong_path_names_its_value(start, tmp_path):
    with pytest.raises(DataError, match=r"labels\.csv.*archive.*images\.path"):
        start(site={"policy": {}}, reading=reading(tmp_path / "labels.csv"))


def test_a_site_that_has_joined_starts_with_or_without_an_invitation(start, tmp_path):
    invite(joining.CREDENTIALS)
    file = tmp_path / "invitation/any.name"
    assert start() == ["quorate", "join", str(file)]
    file.write_text("")
    assert start() == ["quorate", "join"]
    file.unlink()
    assert start() == ["quorate", "join"]


def test_a_new_site_shows_its_policy_while_it_waits_for_the_invitation(start, tmp_path, monkeypatch):
    def deliver(_):
        assert read_site_file().policy.masks
        invite(tmp_path / "later/north.invitation")

    monkeypatch.setattr(site_pod.time, "sleep", deliver)
    command = start(invitation=tmp_path / "later", site={"data": DATA, "policy": {"masks": True}})
    assert command[-1] == str(tmp_path / "later/north.invitation")


def test_a_secret_with_two_files_is_refused(start, tmp_path):
    invite(tmp_path / "invitation/other")
    with pytest.raises(ConfigError, match=r"any\.name, other"):
        start()


def test_an_invitation_for_the_other_role_is_not_used_up(start):
    with pytest.raises(ConfigError, match="role=site"):
        start(role="key-holder", site={})


def test_a_key_holder_gets_no_site_file(start, tmp_path):
    invite(tmp_path / "invitation/any.name", "key-holder")
    assert start(role="key-holder", site={})[:2] == ["quorate", "join"]
    assert not SITE_FILE.exists()


def test_an_enrolment_is_added_to_the_site_file(start, tmp_path):
    (tmp_path / "enrolment").mkdir()
    (tmp_path / "enrolment/north.yaml").write_text(ENROLMENT)
    start(enrolment=tmp_path / "enrolment")
    assert read_site_file().key_holder.tokens == {"north": "cd" * 32}


@pytest.mark.parametrize("text", ["", "key_holder: null", ENROLMENT + "policy: {}", ENROLMENT[:30]])
def test_a_site_does_not_start_with_a_broken_enrolment_or_one_that_sets_its_policy(start, tmp_path, text):
    (tmp_path / "enrolment").mkdir()
    (tmp_path / "enrolment/north.yaml").write_text(text)
    with pytest.raises(ConfigError):
        start(enrolment=tmp_path / "enrolment")


def test_the_credentials_are_closed_to_the_group_again_and_links_are_not_followed(start, tmp_path):
    invite(joining.CREDENTIALS)
    Path("private").mkdir()
    Path("link").symlink_to(outside := tmp_path / "invitation/any.name")
    for path, mode in {joining.CREDENTIALS: 0o660, Path("private"): 0o2770, outside: 0o640}.items():
        path.chmod(mode)
    start()
    modes = [stat.S_IMODE(os.stat(path).st_mode) for path in (joining.CREDENTIALS, "private", outside)]
    assert modes == [0o600, 0o700, 0o640]


def test_a_second_pod_writes_nothing_until_the_first_has_ended(start, monkeypatch):
    wait_for_lock = site_pod.wait_for_lock

    def end_the_first(descriptor):
        assert os.listdir() == [site_pod.LOCK.name]
        first.close()
        wait_for_lock(descriptor)

    monkeypatch.setattr(site_pod, "wait_for_lock", end_the_first)
    with site_pod.LOCK.open("a") as first:
        assert locked(first)
        start()
        assert first.closed


def test_only_a_site_without_a_heartbeat_whose_coordinator_answers_needs_a_restart(start, tmp_path, monkeypatch):
    def probe():
        return CliRunner().invoke(_containers.steps, ["may-lack-heartbeat"], catch_exceptions=False).exit_code

    def away(_):
        raise StoreUnavailable("no answer")

    monkeypatch.setenv("QUORATE_HEARTBEAT", str(heartbeat := tmp_path / "heartbeat"))
    invite(joining.CREDENTIALS)
    heartbeat.touch()
    monkeypatch.setattr(joining, "check_connection", away)
    assert probe() == 0
    monkeypatch.setattr(joining, "check_connection", lambda _: None)
    assert probe() == 1
    start()
    assert probe() == 0, "the heartbeat of the last container does not count"
