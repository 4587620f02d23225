"""The command that builds the samples of photographs, on made-up sources."""

from dataclasses import replace
from pathlib import Path
from zipfile import ZipFile

import pytest
from click.testing import CliRunner, Result
from PIL import Image

from benchmarks.samples import building, labels, listing
from benchmarks.samples.__main__ import main
from benchmarks.samples.catalogue import REPOSITORIES, SAMPLES, Sample

CLONE = Path("sources/bigearth.eu")
LABELS = CLONE / "assets/docs/multilabels.zip"
BUILT = Path("out/steel")


@pytest.fixture
def sources(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(listing, "LISTS", tmp_path)
    monkeypatch.setitem(SAMPLES, "steel", Sample("steel", "", copies_small=True, table=labels.AERIAL))
    Path("steel.txt").write_text("a b < bigearth.eu/p*.png\n  1, 2\n  2@300+10+280=crop\n")
    LABELS.parent.mkdir(parents=True)
    Image.new("L", (8, 8)).save(CLONE / "p1.png")
    large = Image.new("L", (600, 300))
    large.paste(255, (300, 10, 580, 290))
    large.save(CLONE / "p2.png")
    write_labels("p1 0 0\np2 1 1")


def write_labels(rows: str) -> None:
    with ZipFile(LABELS, "w") as archive:
        archive.writestr("multilabels/LandUse_Multilabeled.txt", f"IMAGE bare-soil cars\n{rows}")


def run(out: str = "out") -> Result:
    return CliRunner().invoke(main, ["sources", out, "steel"], catch_exceptions=False)


def test_images_are_copied_reduced_cropped_and_labelled(sources: None) -> None:
    assert run().exit_code == 0
    assert (BUILT / "a b/p1.png").read_bytes() == (CLONE / "p1.png").read_bytes()
    with Image.open(BUILT / "a b/p2.jpg") as reduced, Image.open(BUILT / "a b/crop.jpg") as cropped:
        assert reduced.size == (512, 256)
        assert cropped.getcolors() == [(256 * 256, (255, 255, 255))]
    rows = ["path,labels", "a b/crop.jpg,bare soil;cars", "a b/p1.png,", "a b/p2.jpg,bare soil;cars"]
    assert (BUILT / "labels.csv").read_text().splitlines() == rows


def test_a_second_run_only_compares_the_checksum(sources: None, monkeypatch: pytest.MonkeyPatch) -> None:
    assert "JPEG library" in run().stderr
    monkeypatch.setitem(SAMPLES, "steel", replace(SAMPLES["steel"], checksum=building.checksum(BUILT)))
    CLONE.rename("gone")
    (BUILT / ".DS_Store").touch()
    assert "identical" in run().stdout
    (BUILT / "labels.csv").write_text("mine")
    assert "differs" in run().stderr
    assert (BUILT / "labels.csv").read_text() == "mine"


DAMAGES = {
    "bigearth.eu is missing": lambda: CLONE.rename("gone"),
    "p2.png is missing": (CLONE / "p2.png").unlink,
    "truncated": lambda: (CLONE / "p2.png").write_bytes((CLONE / "p2.png").read_bytes()[:100]),
    "exceeds limit": lambda: (CLONE / "p2.png").write_bytes(b"P5 99999 99999 255 "),
    "not a zip file": lambda: LABELS.write_text("wrong"),
    "no labels for p2": lambda: write_labels("p1 0 0"),
}


@pytest.mark.parametrize("cause", DAMAGES)
def test_a_bad_source_is_one_line_with_its_cure_and_leaves_nothing(sources: None, cause: str) -> None:
    DAMAGES[cause]()
    result = run()
    (line,) = result.stderr.splitlines()
    assert result.exit_code == 2
    assert all(part in line for part in (cause, "git clone", *REPOSITORIES[CLONE.name]))
    assert not list(Path("out").glob("*"))


def test_a_folder_that_cannot_be_written_is_a_users_mistake(sources: None) -> None:
    assert run("steel.txt/out").exit_code == 2


def test_an_x_ray_gets_its_findings_and_its_patient(tmp_path: Path) -> None:
    (tmp_path / "list.txt").write_text(f"07_001.png 1 {'0 ' * 12}1\n")
    assert labels.CHEST.read(tmp_path / "list.txt") == {"07_001": "atelectasis;hernia,p07"}


@pytest.mark.parametrize("name", SAMPLES)
def test_a_list_has_the_size_and_the_sources_that_the_page_states(name: str) -> None:
    page = (Path(__file__).parents[2] / "docs/reference/measurements.md").read_text(encoding="utf-8")
    (row,) = (line for line in page.splitlines() if line.startswith(f"| `{name}`"))
    entries = list(listing.read(name))
    assert f"| {len({entry.target for entry in entries}):,} |" in row
    assert all(f"{REPOSITORIES[clone][0]}/{clone}" in row for clone in {entry.source.parts[0] for entry in entries})
