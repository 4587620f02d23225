"""What `quorate check` says: every problem in one go, worst first, and a verdict."""

import shutil
from pathlib import Path

import pytest
import yaml
from PIL import Image

from quorate.api import findings
from tests.support.capabilities import needs_raw_names
from tests.support.product import quorate
from tests.support.toys import paint


@pytest.fixture
def here(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """A folder with toy images in images/ and the experiment e.yaml on them."""
    paint(tmp_path / "images", per_class=5)
    document = {
        "name": "toy",
        "data": {"params": {"root": "images"}, "partition": {"name": "by_domain"}},
        "model": {"backbone": {"name": "tests.support.toys:ToyBackbone"}},
        "method": {"name": "fedclip"},
        "rounds": {"in_flight": 3, "quorum": 3, "floor": 3},
    }
    (tmp_path / "e.yaml").write_text(yaml.safe_dump(document))
    (tmp_path / "site.yaml").write_text("data: {name: folder, params: {root: images}}\nprivate: secret-place\n")
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("QUORATE_CACHE", str(tmp_path / "cache"))
    return tmp_path


def _cut(path: Path) -> None:
    path.write_bytes(path.read_bytes()[:-30])


def _check(capsys: pytest.CaptureFixture[str], file: str, *overrides: str) -> tuple[int, list[str], list[str]]:
    words = [word for override in overrides for word in ("--set", override)]
    with pytest.raises(SystemExit) as ended:
        quorate(["check", file, *words], standalone_mode=False)
    said = capsys.readouterr()
    return int(ended.value.code or 0), said.out.splitlines(), said.err.splitlines()


def test_what_can_run_is_ready_with_the_command_that_runs_it(here: Path, capsys: pytest.CaptureFixture[str]) -> None:
    code, out, err = _check(capsys, "e.yaml", "seed=5")
    assert (code, err) == (0, [])
    assert out[-1] == "# ready to run: quorate run e.yaml --set seed=5"
    assert out[0].startswith("# Result: e.yaml is ready")
    assert yaml.safe_load("\n".join(out))["seed"] == 5


def test_all_problems_are_told_in_one_go_with_the_experiments_own_first(
    here: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    for name in ("flat/blue/001.png", "noisy/green/002.png"):
        _cut(here / "images" / name)
    code, out, err = _check(capsys, "e.yaml", "rounds={in_flight: 9, quorum: 9, floor: 9}", "model.classes=[blue, red]")
    assert code == 2 and out[-1] == "# 4 problems"
    assert "model.classes lacks 'amber'" in err[0] and "rounds.floor is 9" in err[1]
    assert "flat/blue/001.png" in err[2] and "noisy/green/002.png" in err[3]
    assert all(line.startswith("quorate: ") for line in err) and "data.params.on_unreadable: skip" in err[2]


def test_many_broken_images_are_counted_and_the_first_are_named(
    here: Path, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(findings, "MAX_PRINTED", 3)
    for path in (here / "images" / "flat").glob("*/*.png"):
        _cut(path)
    code, out, err = _check(capsys, "e.yaml")
    assert (code, len(err), out[-1]) == (2, 3, "# 15 problems, of which the first 3 are shown")


def test_folders_that_nobody_shares_out_get_the_partition_as_a_hint(
    here: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    code, _, (line,) = _check(capsys, "e.yaml", "data.partition=null")
    assert code == 2 and "rounds.floor is 3, but one owner has all images" in line
    assert "data.partition: {name: by_domain} makes 3 owners of them" in line
    assert _check(capsys, "e.yaml", "data.partition={name: by_domain}")[0] == 0, "the hint helps"
    wide = ("rounds={in_flight: 8, quorum: 6, floor: 4}",)
    (line,) = _check(capsys, "e.yaml", "data.partition=null", *wide)[2]
    assert "{name: by_domain, params: {clients_per_domain: 2}} makes 6 owners" in line
    assert _check(capsys, "e.yaml", "data.partition={name: by_domain, params: {clients_per_domain: 2}}", *wide)[0] == 0


@needs_raw_names
def test_a_file_that_is_left_out_is_named_whatever_its_name_is(here: Path, capsys: pytest.CaptureFixture[str]) -> None:
    (here / "images" / "flat" / "blue" / b"K\xfcste\x1b[2J.png".decode(errors="surrogateescape")).write_bytes(
        b"no image"
    )
    code, out, err = _check(capsys, "e.yaml", "data.params.on_unreadable=skip")
    assert (code, err) == (0, [])
    (line,) = [line for line in out if line.startswith("# left out")]
    assert line.endswith(r"K\xfcste [2J.png") and "ready to run" in out[-1]


def test_an_owner_checks_a_site_before_joining_and_nothing_private_is_shown(
    here: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    code, out, err = _check(capsys, "site.yaml")
    assert (code, err) == (0, [])
    assert "# site: 45 images of 3 classes: 27 train, 9 val, 9 test" in out  # 3 domains x 3 classes x 5 images
    assert out[-1] == "# ready to join: quorate join INVITATION"
    assert "secret-place" not in "\n".join(out)
    _cut(here / "images" / "flat" / "blue" / "001.png")
    Image.new("RGB", (8, 8)).save(here / "images" / "flat" / "loose.png")
    code, out, err = _check(capsys, "site.yaml")
    assert code == 2 and "problem" in out[-1] and err


@pytest.mark.parametrize(
    ("file", "step"),
    [
        ("my site/site.yaml", "cd 'my site' && quorate join INVITATION"),
        ("north.yaml", "rename the file to site.yaml, then quorate join INVITATION"),
        ("uninvited.yaml", "quorate worker --site NAME --data uninvited.yaml"),
    ],
)
def test_a_site_is_told_a_command_that_uses_its_file(
    here: Path, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch, file: str, step: str
) -> None:
    (here / file).parent.mkdir(exist_ok=True)
    (here / file).write_text(yaml.safe_dump({"data": {"params": {"root": str(here / "images")}}}))
    if file == "uninvited.yaml":  # without a worker's key, nothing connects
        monkeypatch.setenv("QUORATE_BUS", f"unix://{here}/redis.sock")
        monkeypatch.setenv("QUORATE_STATE", f"unix://{here}/redis.sock")
    assert _check(capsys, file)[1][-1] == f"# ready to join: {step}"


def test_a_copy_of_a_training_image_among_those_to_test_on_is_left_out_and_counted(
    here: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    parts = paint(here / "parts", domains=("train", "test"))
    alone = ("data.params.root=parts", "rounds={in_flight: 1, quorum: 1, floor: 1}")
    assert not [line for line in _check(capsys, "e.yaml", *alone)[1] if "leaves out" in line]
    shutil.copy(parts / "train" / "blue" / "000.png", parts / "test" / "blue" / "copy.png")
    code, out, _ = _check(capsys, "e.yaml", *alone)
    (said,) = [line for line in out if "leaves out" in line]
    assert code == 0 and "1 image " in said and any("30 test" in line for line in out)


def test_the_defaults_in_force_are_printed(here: Path, capsys: pytest.CaptureFixture[str]) -> None:
    def printed(*overrides: str) -> dict:
        return yaml.safe_load("\n".join(_check(capsys, "e.yaml", *overrides)[1]))

    paper = printed("method.params={preset: paper, epochs: 3}")
    assert paper["method"]["params"].items() >= {"lr": 5e-5, "batch": 32, "epochs": 3}.items()
    assert (paper["data"]["params"]["on_unreadable"], paper["device"]) == ("fail", "auto")
    assert printed("method={name: fedavg, params: {adapter: residual}}")["method"]["params"]["adapter"]["params"]
