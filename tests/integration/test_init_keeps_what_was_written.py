"""`quorate init --force` loses nothing that a person wrote."""

import errno
import json
import os
import re
from pathlib import Path

import pytest

from quorate import ConfigError
from quorate.infra.formats.yaml_edits import YamlText
from quorate.infra.formats.yaml_files import parse, read_mapping
from tests.support.site_federation import command
from tests.support.site_images import write_site_images

SITE, COPY = Path("site.yaml"), Path("site.yaml.old")
DATA = "data: {params: {root: moved}}\n"
OTHERS = "private: records\npolicy: {masks: true, approve: true}\n"
TOKEN = "b" * 64
ENROLMENT = f"key_holder:  # c-enrolled\n  public_key: {'a' * 64}\n  tokens:\n    north: {TOKEN}\n  threshold: 3\n"
COMMENTED = f"""\
# c-before
private: records  # c-private
data:  # c-key
  # c-inside
  params:
    root: "moved # no comment"  # c-root
    layout: ['*',  # c-list
      '*/*']  # c-last
  # c-below

# c-after
policy: {{epsilon: 8}}
{ENROLMENT}# c-end"""
FORMS = {
    "data first": DATA + OTHERS,
    "data last": OTHERS + DATA.strip(),
    "data missing": OTHERS.strip() + "  # c-policy",
    "data empty": f"data:\n{OTHERS}",
    "data invalid": f"data: [1, {{nam: 2}}]\n{OTHERS}",
    "block of text": f"data:\n  name: |\n    folder\n\n{OTHERS}",
    "one line": "{data: {params: {root: moved}}, policy: {masks: true}}  # c-line",
    "one line without data": "{policy: {masks: true}}",
    "brackets with comments": "{data: {  # c-inside\n  params: {}},  # c-after\n policy: {masks: true}}",
    "json": json.dumps({"policy": {"masks": True}, "data": {"params": {"root": "moved"}}}, indent="\t"),
    "markers": f"%YAML 1.2\n---\n{DATA}{OTHERS}...\n",
    "markers without data": f"---\n{OTHERS}...\n",
    "quoted keys": "\"data\": {params: {}}\n'policy': {masks: true}\n",
    "indented": "  data:\n    params: {}  # c-inside\n  policy: {masks: true}\n",
    "anchors": "data: &images\n  params: {}\npolicy: &rules {masks: true}\n",
    "emoji": f"# c-🙂\nprivate: größe🙂\n{DATA}policy: {{masks: true}}\n",
    "comments": COMMENTED,
    "crlf": COMMENTED.replace("\n", "\r\n"),
}


@pytest.fixture(autouse=True)
def _at_the_site(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr("quorate.infra.logs.setup", lambda *_, **__: None)  # it would outlast the test
    write_site_images(Path("archive"))


def init(*words):
    done = command("init", "archive", "--force", *words)
    assert done.exit_code == 0, done.exception
    return done


def init_site(text, encoding="utf-8"):
    SITE.write_bytes(text.encode(encoding))
    return init("--site")


def without_data(values):
    return {key: value for key, value in values.items() if key != "data"}


def test_a_site_whose_images_have_moved_keeps_its_policy_and_is_told_so():
    SITE.write_text(DATA + OTHERS + ENROLMENT)
    SITE.chmod(0o640)
    before = read_mapping(SITE)
    done = init("--site")
    after = read_mapping(SITE)
    assert without_data(after) == without_data(before) and after["data"]["params"] == {"root": "archive"}
    assert "kept private, policy, key_holder" in done.stdout and "warning" not in done.stderr
    assert read_mapping(COPY) == before and str(COPY) in done.stderr and TOKEN not in done.output
    assert (SITE.stat().st_mode & 0o777, COPY.stat().st_mode & 0o777) == (0o640, 0o600)


@pytest.mark.parametrize("text", FORMS.values(), ids=FORMS)
def test_only_data_changes_in_each_form_of_a_file(text):
    new = YamlText("site.yaml", text).with_entry("data:\n  params: {root: archive}\n  # 2 classes: a, b\n").text
    assert parse(new, "")[0] == parse(text, "")[0] | {"data": {"params": {"root": "archive"}}}
    assert re.findall(r"# c-\S+", new) == re.findall(r"# c-\S+", text) and "no comment" not in new
    assert "\r\n" not in text or "\n" not in new.replace("\r\n", "")


def test_a_file_of_json_remains_one():
    assert json.loads(YamlText("", FORMS["json"]).with_entry("data:\n  name: csv").text)["data"] == {"name": "csv"}


@pytest.mark.parametrize("text", ["policy: {}\nprivate: |+\n  a\n\n", "- a list", "a sentence"])
def test_an_edit_that_would_change_anything_else_is_refused(text):
    with pytest.raises(ConfigError, match="keep the rest"):
        YamlText("site.yaml", text).with_entry("data: {}")


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_a_file_from_windows_keeps_its_encoding_and_a_second_call_changes_nothing(encoding):
    init_site(FORMS["crlf"], encoding)
    first = SITE.read_bytes()
    assert first.decode(encoding).encode(encoding) == first and read_mapping(SITE)["policy"] == {"epsilon": 8}
    assert ".old" not in init("--site").output and SITE.read_bytes() == first


@pytest.mark.parametrize("encoding", ["utf-8", "utf-16-le", "utf-16-be"])
def test_a_byte_order_mark_stays(encoding):
    SITE.write_bytes("\ufeffprivate: größe\n".encode(encoding))
    edited = YamlText.read(SITE).with_entry("data: {}")
    assert edited.encoded() == "\ufeffprivate: größe\ndata: {}\n".encode(encoding)


@pytest.mark.parametrize("text", ["", "# c-only", "---\n", "{}"])
def test_a_file_without_keys_gets_data(text):
    init_site(text)
    assert read_mapping(SITE).keys() == {"data"} and ("c-only" in SITE.read_text()) == ("c-only" in text)


def test_the_comment_on_the_classes_is_renewed():
    init_site(DATA)
    first, *_ = sorted(os.listdir("archive"))
    init("--site", "--rename", f"{first}=renamed")
    (comment,) = re.findall(r"# \d+ classes: .*", SITE.read_text())
    assert "renamed" in comment


def test_a_list_of_all_classes_follows_another_reading():
    init("--site")
    assert ".old" not in init("--site").output
    first, *others = sorted(os.listdir("archive"))
    init("--site", "--rename", f"{first}=renamed")
    assert set(read_mapping(SITE)["classes"]) == {"renamed", *others}


def test_what_is_gone_from_data_is_named():
    said = init_site("data: {params: {root: archive, exclude: [withdrawn]}, corrections: a.csv}").stderr
    assert re.search(r"warning: .*data\.params\.exclude, data\.corrections", said)


@pytest.mark.parametrize("rest", [ENROLMENT * 2, "polcy: {masks: true}\n", "a: &x 1\nb: *x\n", f"method: a\n{OTHERS}"])
def test_a_mistake_outside_data_stays_for_its_owner_to_mend(rest):
    assert "have a mistake" in init_site(DATA + rest).stderr
    assert SITE.read_text().endswith(rest) and "archive" in SITE.read_text()


@pytest.mark.parametrize("text", [f"data: {{params\n{OTHERS}", f"{DATA}{OTHERS}# größe"])
def test_a_broken_file_is_kept_as_a_copy_and_its_keys_are_named(text):
    said = init_site(text, "cp1252").stderr
    assert re.search(r"warning: .*site\.yaml\.old.* policy, private", said)
    assert COPY.read_bytes() == text.encode("cp1252") and read_mapping(SITE)["policy"] == {"protection": "noise"}


def test_a_link_stays_a_link():
    Path("elsewhere.yaml").write_text(DATA + OTHERS)
    SITE.symlink_to("elsewhere.yaml")
    init("--site")
    assert SITE.is_symlink() and "archive" in SITE.read_text() and SITE.read_text().endswith(OTHERS)


def test_a_file_that_is_mounted_is_written_in_place(monkeypatch):
    def refuse(*_):
        raise OSError(errno.EBUSY, "busy")

    monkeypatch.setattr("quorate.infra.disk.user_files._move_as_same_file", refuse)
    init_site(DATA + OTHERS)
    assert "archive" in SITE.read_text() and SITE.read_text().endswith(OTHERS)


def test_a_read_only_file_stays():
    SITE.write_text(DATA + OTHERS)
    SITE.chmod(0o444)
    assert "read-only" in str(command("init", "archive", "--site", "--force").exception)
    assert SITE.read_text() == DATA + OTHERS and not COPY.exists()


@pytest.mark.parametrize("words", [(), ("--site",)])
def test_a_replaced_experiment_is_kept_and_its_lost_protection_is_named(words):
    texts = [f"name: a\nmethod: logistic\nprivacy: {{epsilon: {n}}}\nsecure_aggregation: true\n" for n in (1, 2)]
    for text in texts:
        Path("mine.yaml").write_text(text)
        said = init("--to", "mine.yaml", *words).stderr
        assert re.search("warning: .*privacy, secure_aggregation", said)
    assert [Path(f"mine.yaml.{end}").read_text() for end in ("old", "old2")] == texts and "old2" in said
