"""YAML from a person, a broken editor or an enemy: read, or refused in one line, soon and in little memory."""

import json
import math
import os
import re
import tracemalloc
from pathlib import Path

import pytest
import yaml
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

from quorate import ConfigError
from quorate.infra.formats.yaml_files import DEEPEST, LARGEST, MOST, parse, read_mapping
from tests.support.call_counts import at_most_calls

SLOW = (HealthCheck.too_slow, HealthCheck.function_scoped_fixture)
"""A busy machine is no fault of the code."""

TEXT = st.text(
    st.characters(exclude_categories=["Cc", "Cs", "Zl", "Zp"], exclude_characters="\ufeff"), max_size=8
).filter(
    lambda text: not re.match(r"[-+.]?[0-9]", text)  # PyYAML writes some of YAML 1.2's numbers without quotes
)
VALUES = st.recursive(
    st.none() | st.booleans() | st.integers(-(2**70), 2**70) | st.floats(allow_nan=False) | TEXT,
    lambda inner: st.lists(inner, max_size=4) | st.dictionaries(TEXT, inner, max_size=4),
    max_leaves=12,
)


def _refusal(text: str) -> str:
    with pytest.raises(ConfigError) as caught:
        parse(text, "here")[0]
    assert "\n" not in str(caught.value) and len(str(caught.value)) < 400
    return str(caught.value)


def test_plain_values_are_read_as_yaml_says(tmp_path: Path) -> None:
    text = "a: 1\nb: [x, 2.5, true, null, '3']\nc: {d: {e: ''}}\nf: &g 'anchors alone point nowhere'\n"
    (tmp_path / "x.yaml").write_text(text)
    assert read_mapping(tmp_path / "x.yaml") == {
        "a": 1, "b": ["x", 2.5, True, None, "3"], "c": {"d": {"e": ""}}, "f": "anchors alone point nowhere",
    }  # fmt: skip


@settings(deadline=None, suppress_health_check=SLOW, max_examples=100)
@given(VALUES)
def test_whatever_can_be_written_plainly_is_read_back(value: object) -> None:
    assert parse(yaml.safe_dump(value, allow_unicode=True), "here")[0] == value


@settings(deadline=None, suppress_health_check=SLOW, max_examples=100)
@given(VALUES)
def test_json_is_read_with_any_white_space(value: object) -> None:
    for indent, ascii_only in (None, True), (2, False), ("\t", True):
        text = json.dumps(value, indent=indent, ensure_ascii=ascii_only).replace("Infinity", "1e999")
        assert parse(text, "here")[0] == value


@settings(deadline=None, suppress_health_check=SLOW, max_examples=200)
@given(
    number=st.floats(allow_nan=False, allow_infinity=False),
    spelled=st.sampled_from(["{!r}", "{:e}", "{:E}", "{:+.17g}", "{:.17f}", "0{!r}"]),
)
def test_a_number_is_one_however_it_is_spelled(number: float, spelled: str) -> None:
    text = spelled.format(number) if math.copysign(1, number) > 0 else "-" + spelled.format(-number).lstrip("+")
    found = parse(text, "here")[0]
    assert isinstance(found, int | float) and found == float(text)


@pytest.mark.parametrize(
    ("text", "value"),
    [
        ("010", 10), ("08", 8), ("+5", 5), ("1_000", 1000), ("0x1F", 31), ("0o17", 15), ("0b11", 3),
        ("1e3", 1000.0), ("2e+1", 20.0),
        (".5", 0.5), ("5.", 5.0), ("-.inf", -math.inf), ("true", True), ("FALSE", False), ("~", None), ("null", None),
        *((text, text) for text in ("yes", "No", "on", "OFF", "y", "1:30", "190:20:30.15", "2001-12-14", "2001-13-45",
                                    "=", "0,5", "1.2.3", "1e", "+", ".", "0x", "_1", "1" + ":1" * 400_000)),
        ("{no: 1, 0: 2, 1e3: 3}", {"no": 1, "0": 2, "1e3": 3}),
    ],
    ids=lambda value: str(value)[:20],
)  # fmt: skip
def test_a_scalar_is_what_yaml_1_2_says(text: str, value: object) -> None:
    found = parse(text, "here")[0]
    assert found == value and type(found) is type(value)


def test_a_file_in_utf_16_says_so_by_its_mark(tmp_path: Path) -> None:
    (tmp_path / "x.yaml").write_text("name: Kröte\n", encoding="utf-16")
    assert read_mapping(tmp_path / "x.yaml") == {"name": "Kröte"}
    (tmp_path / "x.yaml").write_text("a: 1\nname: Kröte\n", encoding="cp1252")
    with pytest.raises(ConfigError, match=r"not UTF-8 text \(line 2\) \(save it as UTF-8\)"):
        read_mapping(tmp_path / "x.yaml")


@settings(deadline=None, suppress_health_check=SLOW, max_examples=500)
@given(st.binary(max_size=60) | st.text("[]{}:,-?*&!|>'\"%@`#\\ \n\tab01.~<=", max_size=40).map(str.encode))
def test_whatever_the_bytes_are_a_file_is_a_mapping_or_one_line(tmp_path: Path, data: bytes) -> None:
    path = tmp_path / "x.yaml"
    path.write_bytes(data)
    try:
        assert isinstance(read_mapping(path), dict)
    except ConfigError as e:
        assert "\n" not in str(e)


LAUGHS = "\n".join(
    ["a: &a [x, x, x, x, x, x, x, x, x]"]
    + [f"{b}: &{b} [{', '.join([f'*{a}'] * 9)}]" for a, b in zip("abcdefgh", "bcdefghi", strict=True)]
)


@pytest.mark.parametrize(
    ("text", "says"),
    [
        (LAUGHS, "points elsewhere"),
        ("a: &a [*a]", "points elsewhere"),
        ("a: {b: &b {c: 1}, d: {<<: *b}}", "points elsewhere"),
        ("[" * 100_000, f"more than {DEEPEST} levels"),
        ("{a: " * 100_000, f"more than {DEEPEST} levels"),
        ("\n".join(" " * i + "a:" for i in range(1000)), f"more than {DEEPEST} levels"),
        ("- " * 100_000, f"more than {DEEPEST} levels"),
        ("[" + "a," * 400_000 + "]", f"more than {MOST} values"),
        ("a: 1\nb: 2\na: 3\n", "key 'a' is there twice (line 3)"),
        ("'a': 1\na: 3\n", "key 'a' is there twice (line 2)"),
        ("{[a]: 1, [a]: 2}", "is not YAML"),
        ("!!python/object/apply:os.system ['true']", "is not read here"),
        ('!!int ""', "is not read here"),
        ("!!bool x", "is not read here"),
        ("!!timestamp x", "is not read here"),
        ("!!set [a]", "is not read here"),
        ("{!mine a: 1}", "is not read here"),
        ("1" * 5000, "a number of 5000 characters"),
        ("0x" + "f" * 5000, "a number of 5002 characters"),
        ('a: "\\ud800"', "half of a surrogate pair"),
        ('"\\udfff": a', "half of a surrogate pair"),
        ("{lr: 0,001}", "0,001 has a decimal comma; write 0.001 (line 1)"),
        ("a: \x1b[31m", "is not YAML"),
        ("x" * 1000 + ": [", "is not YAML"),
        ("a: b\n--- \na: c\n", "is not YAML"),
    ],
    ids=lambda text: text[:20],
)
def test_what_is_refused_is_refused_quickly(text: str, says: str) -> None:
    with at_most_calls(250 * MOST if "values" in says else 200_000):  # without bounds some of these take hours
        assert says in (told := _refusal(text)), told


def test_a_file_of_a_hundred_megabytes_is_refused_before_it_is_parsed(tmp_path: Path) -> None:
    path = tmp_path / "huge.yaml"
    with path.open("wb") as f:
        f.write(b"a: [")
        f.truncate(100_000_000)
    tracemalloc.start()
    with pytest.raises(ConfigError, match=f"larger than {LARGEST} bytes"):
        read_mapping(path)
    peak = tracemalloc.get_traced_memory()[1]
    tracemalloc.stop()
    assert peak < 3 * LARGEST


def test_a_file_that_has_no_size_is_read_no_further_than_the_limit() -> None:
    with pytest.raises(ConfigError, match="larger than"):
        read_mapping(Path("/dev/zero"))


def test_a_pipe_is_read_if_somebody_writes_into_it_and_else_not_waited_for(tmp_path: Path) -> None:
    os.mkfifo(tmp_path / "x.yaml")
    with pytest.raises(ConfigError, match="has no settings"):
        read_mapping(tmp_path / "x.yaml")
    read, write = os.pipe()  # as a shell gives it: quorate check <(sed ... x.yaml)
    os.write(write, b"a: 1\n")
    os.close(write)
    assert read_mapping(Path(f"/dev/fd/{read}")) == {"a": 1}
    os.close(read)


@pytest.mark.parametrize(
    ("path", "says"),
    [("no.yaml", "No such file"), (".", "Is a directory"), ("loop", "symbolic links"), ("a\0b", "null")],
)
def test_what_is_no_file_is_named(tmp_path: Path, path: str, says: str) -> None:
    os.symlink("loop", tmp_path / "loop")
    with pytest.raises(ConfigError, match=f"cannot read .*{says}"):
        read_mapping(tmp_path / path)
