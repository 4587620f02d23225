"""What stays on a real terminal of 80 by 24: the result first, then the worries and the next steps."""

import re
import shlex
import shutil
from collections.abc import Callable
from pathlib import Path

import pytest
import yaml

from tests.support.terminal import Screen, in_terminal
from tests.support.toys import paint

# A warning may name the key that mends it.
JARGON = re.compile(r"(?<!rounds\.)quorum|staleness|wasted|\bv\d+\b|client|domain|\bNAME\b|>100")
TOY = "tests.support.toys:ToyBackbone"
Type = Callable[[str], Screen]


@pytest.fixture
def type_(tmp_path: Path) -> Type:
    """Types a command in a folder with toy.yaml, whose three owners have few images."""
    paint(tmp_path / "images", per_class=5)
    document = {
        "name": "toy",
        "data": {"params": {"root": "images"}, "partition": {"name": "by_domain"}},
        "model": {"backbone": {"name": TOY}},
        "method": "logistic",
        "rounds": {"versions": 2, "in_flight": 3, "quorum": 3, "floor": 3},
        "evaluate": {"personal": True},
    }
    (tmp_path / "toy.yaml").write_text(yaml.safe_dump(document))
    return lambda line: in_terminal(*shlex.split(line), cwd=tmp_path, env={"QUORATE_CACHE": str(tmp_path / "cache")})


def assert_short(screen: Screen, status: int = 0) -> None:
    assert screen.status == status and screen.fits(), screen
    answer = screen.lines[1 if screen.lines[0].startswith("The test is too small") else 0]
    assert answer.startswith("Result: ") and "Next:" in screen.lines, screen
    assert not JARGON.search(screen.text) and screen.words.count("too few images to tell") <= 1, screen


def test_the_screen_tells_what_is_erased_too_wide_or_too_long() -> None:
    assert Screen("panel\r\nbar\r\x1b[2K\x1b[1A\x1b[2K\x1b[31mkept\x1b[0m\r\n").lines == ["kept"]
    assert Screen("x" * 80).fits() and not Screen("x" * 81).fits()
    assert Screen("x\r\n" * 22).fits() and not Screen("x\r\n" * 23).fits()


def test_check_run_and_report_lead_with_their_answer(type_: Type) -> None:
    checked, ran, reported = type_("check toy.yaml"), type_("run toy.yaml"), type_("report toy")
    for screen in (checked, ran, reported):
        assert_short(screen)
    assert "3 owners: flat (15 images)" in checked.words and "quorate run toy.yaml" in checked.text
    assert ran.lines == reported.lines and "quorate review toy.yaml" in ran.text
    assert "may be chance" in ran.words and "versions" in ran.output, "the panel was there"
    everything = type_("report toy --verbose")
    assert everything.lines[:3] == ran.lines[:3] and "mean staleness" in everything.words and not everything.overflowing
    assert everything.words.count("too few images to tell") == 1


def test_a_gain_on_very_few_test_images_is_unclear_and_has_no_huge_margin(type_: Type) -> None:
    assert_short(type_("run toy.yaml --set use_all_labels=false"))
    everything = type_("report toy --verbose")
    assert ", unclear" in everything.text and everything.words.count("too few images to tell") == 1
    assert all(float(margin) < 50 for margin in re.findall(r"± (\S+?)[).,]*(?:\s|$)", everything.text)), everything


def test_long_names_are_whole_and_fit(type_: Type, tmp_path: Path) -> None:
    for folder in list((tmp_path / "images").iterdir()):
        folder.rename(folder.with_name(f"university-hospital-of-the-northern-district-lab-{folder.name}"))
    for line in ("check toy.yaml", "run toy.yaml", "report toy"):
        assert_short(type_(line))
    everything = type_("report toy --verbose")
    assert not everything.overflowing and "…" not in everything.text, everything
    assert "university-hospital-of-the-northern-district-lab-striped" in everything.lines


def test_privacy_and_its_warnings_come_after_the_result(type_: Type) -> None:
    ran = type_("run toy.yaml --set method=clipped_logistic --set 'privacy={epsilon: 3, unit: image}'")
    assert_short(ran)
    assert "differential privacy: epsilon" in ran.words and "the scores shown are not private" in ran.words


def test_many_problems_are_counted_and_verbose_has_them_all(type_: Type, tmp_path: Path) -> None:
    for path in (tmp_path / "images/flat").glob("*/*.png"):
        path.write_bytes(path.read_bytes()[:-30])
    checked = type_("check toy.yaml")
    assert checked.status == 2 and len(checked.lines) <= 22, checked  # a long path is not wrapped
    assert checked.lines[0] == "Result: toy.yaml is not ready, because it has 15 problems."
    assert f"see {15 - checked.text.count('quorate: ')} more" in checked.text
    everything = type_("check toy.yaml --verbose")
    assert everything.text.count("quorate: ") == 15 and "quorum: 3" in everything.text


def test_a_run_that_only_the_store_has_is_reported_with_its_result(type_: Type, tmp_path: Path) -> None:
    ran = type_("run toy.yaml")
    shutil.rmtree(tmp_path / "runs/toy")
    reported = type_("report toy")
    assert_short(reported)
    assert reported.lines[:2] == ran.lines[:2] and "runs/toy/" not in reported.text


def test_a_failed_run_says_so_first(type_: Type) -> None:
    failed = type_("run toy.yaml --set 'simulate={dropout: 0.999}'")
    assert failed.status == 1 and failed.fits() and failed.lines[0].startswith("Result: run toy has failed"), failed
    assert failed.lines[-1].endswith("quorate report toy --verbose")


def test_the_demo_fits_and_its_next_step_works(tmp_path: Path) -> None:
    demo = in_terminal("demo", "--set", "rounds.versions=2", cwd=tmp_path)
    assert_short(demo)
    assert "Mean of 12 owners" in demo.text
    words = shlex.split(demo.lines[demo.lines.index("Next:") + 1].partition("quorate ")[2])
    assert in_terminal(*words, cwd=tmp_path).status == 0 and (tmp_path / "demo.html").is_file()
