"""`quorate gateway`, `join` and `relay` without Redis, S3 or HAProxy. tests/stack/test_gateway.py has the real ones."""

# ruff: noqa: F811  the fixtures are imported

import os
import shutil
from pathlib import Path
from unittest.mock import MagicMock, patch

import pytest
import yaml

from quorate import QuorateError
from quorate.infra.access.key_folder import KeyFolder
from quorate.infra.access.permissions import inbox
from quorate.infra.sites import gateway, joining
from quorate.infra.sites.certificates import check_certificate
from quorate.infra.sites.invitation import read_invitation
from quorate.protection.price import rough_cost
from quorate.schemas.disclosure import DISCLOSURES, MOST_REVEALING, Kind, disclosures
from quorate.schemas.policy import WHAT_OTHERS_LEARN
from quorate.workers.governance.site_file import read_site_file
from quorate.workers.governance.summary import class_warnings
from tests.support.invited_site import (  # noqa: F401
    BUS,
    STATE,
    Coordinator,
    contained,
    coordinator,
    in_terminal,
    keys,
    operator,
    quorate,
    told,
    worker,
)
from tests.support.product import Policy, free_port
from tests.support.site_images import write_site_images

NEW_KEY = joining.NewKey(answer_key="0" * 64, password_sha256="1" * 64).model_dump_json()


@pytest.fixture
def execv(monkeypatch: pytest.MonkeyPatch) -> MagicMock:
    """Takes the place of the start of HAProxy."""
    monkeypatch.setattr(gateway, "haproxy", lambda: Path("haproxy"))
    monkeypatch.setattr(os, "execv", started := MagicMock())
    return started


def test_the_gateway_starts_haproxy_with_the_servers_and_a_certificate_for_its_address(
    keys: KeyFolder, operator: dict[str, str], execv: MagicMock
) -> None:
    listen, folder = f"127.0.0.1:{free_port()}", keys.path / "gateway"
    said = quorate("gateway", "--public", "hub.example:8443", "--listen", listen, **operator).stdout
    assert said.startswith("sites connect to hub.example:8443;")
    execv.assert_called_once_with("haproxy", ["haproxy", "-db", "-C", str(folder), "-f", "haproxy.cfg"])
    for line in (f"bind {listen} ssl", "server redis 127.0.0.1:1\n", "server s3 127.0.0.1:2 ", "path_beg /quorate/"):
        assert line in (folder / "haproxy.cfg").read_text()
    keys.invite("north", "site", BUS, STATE)
    check_certificate(folder / "server.pem", "hub.example", read_invitation(keys.invitation_of("north")).ca)


@pytest.mark.parametrize("key", ["quorate", "0f3a9c"])
def test_the_gateway_warns_of_the_access_key_that_every_stack_once_had(
    operator: dict[str, str], execv: MagicMock, key: str
) -> None:
    words = ("gateway", "--public", "hub.example", "--listen", f"127.0.0.1:{free_port()}")
    said = quorate(*words, **operator | {"QUORATE_S3_ACCESS_KEY": key}).stderr
    assert ("anybody can guess" in said) == (key == "quorate") and execv.called


@pytest.mark.parametrize(
    ("words", "env", "says"),
    [
        ([], {}, "needs --public"),
        (["--public", "https://hub"], {}, "--public: .*HOST:PORT"),
        (["--public", "hub.example", "--key", "key.pem"], {}, "--key needs --certificate"),
        (["--public", "hub.example"], {"QUORATE_BUS": "redis://127.0.0.1:3/0"}, "on one server"),
        (["--public", "hub.example"], {"QUORATE_KEYS": ""}, "QUORATE_KEYS is not set"),
    ],
)
def test_a_gateway_with_a_mistake_does_not_start(
    operator: dict[str, str], execv: MagicMock, words: list[str], env: dict[str, str], says: str
) -> None:
    with pytest.raises(QuorateError, match=says) as refused:
        quorate("gateway", *words, **operator | env)
    assert refused.value.exit_code == 2 and not execv.called


def chosen() -> tuple[str | None, tuple[str, ...] | None]:
    """The level and the classes in site.yaml."""
    site = read_site_file()
    return site.policy.protection, site.classes


def classes_found() -> tuple[str, ...]:
    return tuple(sorted(os.listdir("images")))


def test_a_terminal_is_shown_three_levels_and_the_price_and_is_asked_once(
    coordinator: Coordinator, worker: MagicMock
) -> None:
    said = " ".join(in_terminal("\ny\n", "join", "north.invitation", "images").stderr.split())
    assert all(sentence in said for sentence in WHAT_OTHERS_LEARN.values())
    images = len(list(Path("images").glob("*/*")))
    assert f"{images} images" in said and f"{rough_cost(images, len(classes_found()))} points" in said
    assert chosen() == ("noise", classes_found()) and ", ".join(classes_found()) in said
    assert in_terminal("", "join", "north.invitation", "images").exit_code == 0 and worker.call_count == 2


@pytest.mark.parametrize(
    ("answers", "level"), [("maybe\nmasks\n", "masks"), ("none\n", "none"), ("noise\nn\n", "noise")]
)
def test_other_answers_confirm_no_classes(
    coordinator: Coordinator, worker: MagicMock, answers: str, level: str
) -> None:
    assert in_terminal(answers, "join", "north.invitation", "images").exit_code == 0
    assert chosen() == (level, None)


def test_a_site_whose_owner_does_not_answer_has_not_joined(coordinator: Coordinator, worker: MagicMock) -> None:
    assert in_terminal("", "join", "north.invitation", "images").exit_code
    assert coordinator.north.is_invitation and not worker.called


def test_without_a_terminal_only_yes_confirms_classes_and_it_never_widens_a_list(
    coordinator: Coordinator, worker: MagicMock
) -> None:
    quorate("join", "north.invitation", "images", "--protection=")
    assert chosen() == ("noise", None)
    (warning,) = class_warnings(read_site_file(), found := classes_found())
    assert "join --yes" in warning and found[0] in warning
    quorate("join", "--yes")
    assert chosen() == ("noise", found) and not list(class_warnings(read_site_file(), found))
    shutil.copytree(f"images/{found[0]}", "images/smith")
    quorate("join", "--yes")
    assert chosen() == ("noise", found) and "smith" in next(class_warnings(read_site_file(), classes_found()))


def test_an_old_site_waits_and_tells_its_coordinator_until_its_owner_chooses(
    coordinator: Coordinator, worker: MagicMock, told: MagicMock
) -> None:
    Path("site.yaml").write_text(text := "# ours\ndata: {params: {root: images}}\npolicy: {min_count: 2}  # why\n")
    quorate("join", "north.invitation")
    record = Path(".quorate/last-start-north.json")
    record.write_text(record.read_text().replace('"protection":"noise",', ""))
    assert "--protection" in quorate("join").stderr and told.called and worker.call_count == 1
    assert in_terminal("none\n", "join").exit_code == 0 and worker.call_count == 2
    assert Path("site.yaml").read_text().replace('"protection": "none", ', "") == text


def test_a_service_that_names_a_lower_level_than_its_site_has_waits_for_the_owner(
    coordinator: Coordinator, worker: MagicMock, told: MagicMock
) -> None:
    quorate("join", "north.invitation", "images", "--protection", "none")
    quorate("join", "--protection", "noise")
    assert chosen()[0] == "noise" and worker.call_count == 2
    assert "approve --changes north" in quorate("join", "--protection", "none").stderr and worker.call_count == 2


def test_the_word_never_changes_what_a_written_budget_means(coordinator: Coordinator, worker: MagicMock) -> None:
    Path("site.yaml").write_text(text := "data: {params: {root: images}}\npolicy: {epsilon: 3}\n")
    with pytest.raises(QuorateError, match="epsilon"):
        quorate("join", "north.invitation", "--protection", "none")
    quorate("join", "north.invitation", "--protection", "noise")
    assert Path("site.yaml").read_text() == text


def test_init_writes_and_shows_both_choices_and_keeps_them_with_force() -> None:
    write_site_images(Path("images"))
    said = quorate("init", "images", "--site").stdout
    found = classes_found()
    assert chosen() == ("noise", found) and f"leave: {', '.join(found)}" in said
    Path("site.yaml").write_text(f"data: {{params: {{root: gone}}}}\nclasses: [{found[0]}]\npolicy:\n  approve: true\n")
    assert found[1] in quorate("init", "images", "--site", "--force").stderr
    assert chosen() == (None, found[:1])
    quorate("init", "images", "--site", "--force", "--protection", "masks")
    assert chosen() == ("masks", found[:1]) and read_site_file().policy.approve
    quorate("init", "images", "--site", "--force", "--rename", f"{found[0]}=no")
    assert chosen() == ("masks", found[:1])
    with pytest.raises(QuorateError, match="--site"):
        quorate("init", "images", "--protection", "none")


def test_a_site_joins_once_with_secrets_of_its_own_and_starts_again_with_them(
    coordinator: Coordinator, worker: MagicMock, monkeypatch: pytest.MonkeyPatch
) -> None:
    done = quorate("join", "north.invitation", "images")
    assert done.exit_code == 0 and "north is connected to hub.example:8443" in done.stdout
    own = read_invitation(joining.CREDENTIALS)
    assert own.password != read_invitation(Path("north.invitation")).password
    assert coordinator.accepts(own) and not coordinator.north.is_invitation
    coordinator.users.update.assert_called_once_with(coordinator.keys.sites())
    coordinator.users.disconnect.assert_called_once_with("north")
    assert os.environ["QUORATE_WORKER_KEY"] == own.key and "images" in Path("site.yaml").read_text()

    assert quorate("join").exit_code == 0
    assert [call.kwargs["site"] for call in worker.call_args_list] == ["north", "north"]

    Path("thief").mkdir()
    monkeypatch.chdir("thief")
    with pytest.raises(joining.KeyRefused, match="used elsewhere or withdrawn"):
        quorate("join", "../north.invitation", "../images")
    assert not os.listdir()


@pytest.mark.parametrize(
    ("given", "written"),
    [
        ("{top}/site/own", "own"),
        ("{top}/link/own", "own"),
        ("{top}/site/linked", "linked"),
        ("{top}/images", "{top}/images"),
        ("../images", "{top}/images"),
    ],
)
def test_join_writes_a_relative_path_only_for_images_in_the_folder_of_the_site(
    coordinator: Coordinator, worker: MagicMock, monkeypatch: pytest.MonkeyPatch, given: str, written: str
) -> None:
    top = Path.cwd()
    shutil.copytree("images", "site/own")
    Path("link").symlink_to("site")
    Path("site/linked").symlink_to(top / "images")
    monkeypatch.chdir("site")
    assert quorate("join", "../north.invitation", given.format(top=top)).exit_code == 0
    assert yaml.safe_load(Path("site.yaml").read_text())["data"]["params"]["root"] == written.format(top=top)


def test_the_first_screen_of_join_is_short_and_has_each_kind_that_can_leave(
    coordinator: Coordinator, worker: MagicMock
) -> None:
    before = quorate("join", "north.invitation", "images", "--protection", "none").output.partition(
        "north is connected"
    )[0]
    said = " ".join(before.split())
    assert len(before.splitlines()) <= 24 and len(before.split()) < 250
    assert all(row.kind and row.kind in said for row in disclosures(MOST_REVEALING, Policy(protection="none")))
    assert "whether an image was trained on" in said and "quorate check site.yaml --verbose" in said


def test_join_with_verbose_lists_all_that_can_leave(coordinator: Coordinator, worker: MagicMock) -> None:
    said = quorate("join", "north.invitation", "images", "--verbose", "--protection", "none").stdout
    assert all(str(row) in said for row in disclosures(MOST_REVEALING, Policy(protection="none")))


def test_the_first_screen_of_join_follows_the_policy(coordinator: Coordinator, worker: MagicMock) -> None:
    policy = "{protection: none, share_own_model: true, cross_validation: false, per_class: false}"
    Path("site.yaml").write_text(f"data: {{params: {{root: images}}}}\npolicy: {policy}\n")
    said = " ".join(quorate("join", "north.invitation").stdout.split())
    assert Kind.OWN_MODEL in said and Kind.UPDATES in said and all(row.kind for row in DISCLOSURES)
    assert not any(kind in said for kind in (Kind.FOLDS, Kind.PER_CLASS, Kind.HISTOGRAMS))


def test_an_enrolled_site_without_a_policy_is_said_to_add_noise(coordinator: Coordinator, worker: MagicMock) -> None:
    enrolment = {"public_key": "a" * 64, "tokens": {"north": "b" * 64}}
    Path("site.yaml").write_text(f"data: {{params: {{root: images}}}}\nkey_holder: {enrolment}\n")
    for words in (["check", "site.yaml"], ["check", "site.yaml", "--verbose"], ["join", "north.invitation"]):
        said = quorate(*words).stdout
        assert "enrolled" in said and "protection noise" in said


def test_join_shows_the_policy_once_at_each_start_and_waits_if_it_is_weaker(
    coordinator: Coordinator, worker: MagicMock, told: MagicMock, monkeypatch: pytest.MonkeyPatch
) -> None:
    Path("site.yaml").write_text("data: {params: {root: images}}\npolicy: {masks: true}\n")
    for words in (["north.invitation"], ["north.invitation"], []):
        assert quorate("join", *words).stdout.count("Policy: protection masks") == 1
    Path("site.yaml").unlink()
    quorate("init", "images", "--site", "--protection", "none")
    monkeypatch.setattr(joining, "is_online", lambda _: True)
    monkeypatch.setattr(joining, "is_hung", lambda _: False)
    assert "policy" not in quorate("join", "--health").output.lower()
    monkeypatch.setattr(joining, "is_hung", lambda _: True)
    assert quorate("join", "--health").exit_code == 1
    done = quorate("join")
    assert done.stderr.count("policy.masks was true") == 1 and "Policy: protection none" in done.stdout
    assert worker.call_count == 3 and told.call_args.kwargs == {"waits_for_owner": True}
    quorate("approve", "--changes", "north", "--yes")
    assert not quorate("join").stderr and worker.call_count == 4


def test_join_notices_a_policy_that_was_weakened_while_it_waited(
    coordinator: Coordinator, worker: MagicMock, told: MagicMock
) -> None:
    data = "data: {params: {root: images}}\n"
    Path("site.yaml").write_text(f"{data}policy: {{approve: true}}\n")
    quorate("join", "north.invitation")
    with patch.object(joining, "check_connection", side_effect=lambda _: Path("site.yaml").write_text(data)):
        assert "policy.approve was true" in quorate("join").stderr


def test_join_does_not_replace_a_broken_link_to_a_site_file(coordinator: Coordinator, worker: MagicMock) -> None:
    Path("site.yaml").symlink_to("unmounted/site.yaml")
    with pytest.raises(QuorateError, match=r"cannot read site\.yaml"):
        quorate("join", "north.invitation", "images")
    assert Path("site.yaml").is_symlink() and coordinator.north.is_invitation and not worker.called


@pytest.mark.parametrize(
    ("words", "says"),
    [
        ([], "no site has joined in this folder"),
        (["--health"], "no site has joined in this folder"),
        (["south.invitation", "images"], "there is no file south.invitation"),
        (["north.invitation"], "a new site needs its images"),
    ],
)
def test_a_mistake_in_joining_leaves_the_invitation_open(
    coordinator: Coordinator, worker: MagicMock, words: list[str], says: str
) -> None:
    with pytest.raises(QuorateError, match=says) as refused:
        quorate("join", *words)
    assert refused.value.exit_code == 2 and coordinator.north.is_invitation and not worker.called


@pytest.mark.parametrize("body", ["not JSON", NEW_KEY], ids=["rubbish", "key"])
def test_the_relay_discards_what_the_invitation_has_not_signed(coordinator: Coordinator, body: str) -> None:
    before, waiting = coordinator.north, coordinator.streams[inbox("north", joining.JOIN)]
    waiting.append(("1-0", {"author": "manifest", "body": body, "signature": "ab" * 64}))
    coordinator.relay()
    assert not waiting and coordinator.north == before and not coordinator.users.update.called


@pytest.mark.parametrize(("env", "says"), [({}, "QUORATE_KEYS is not set"), ({"QUORATE_KEYS": "keys"}, "Redis URLs")])
def test_a_relay_needs_keys_and_redis(keys: KeyFolder, env: dict[str, str], says: str) -> None:
    with pytest.raises(QuorateError, match=says):
        quorate("relay", **env)
