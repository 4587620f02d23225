"""`quorate init` loses no image of tables whose parts share folders, and reads the reports of studies."""

import json
from collections import Counter
from pathlib import Path

import pytest

from tests.support.layouts import found, photos

PARTS = ["train"] * 12 + ["val"] * 3 + ["test"] * 3
NAMES = [f"{'train2014' if part == 'train' and n % 2 else 'val2014'}/scene_{n}.png" for n, part in enumerate(PARTS)]


@pytest.fixture(autouse=True)
def _here(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("QUORATE_CACHE", str(tmp_path / "cache"))


def report(n: int) -> str:
    return f"There is a round opacity of about {20 + n} millimetres. Nothing else is seen."


def karpathy(rows: dict[str, int]) -> str:
    return json.dumps([{"image": name, "caption": [report(n)]} for name, n in rows.items()])


def coco(rows: dict[str, int]) -> str:
    images = [{"id": n, "file_name": Path(name).name} for name, n in rows.items()]
    return json.dumps({"images": images, "annotations": [{"image_id": n, "caption": report(n)} for n in rows.values()]})


def open_clip(rows: dict[str, int]) -> str:
    return "filepath\ttitle\n" + "".join(f"/elsewhere/{name}\t{report(n)}\n" for name, n in rows.items())


def labels(rows: dict[str, int]) -> str:
    return "path,label\n" + "".join(f"{name},{['cat', 'dog', 'owl'][n % 3]}\n" for name, n in rows.items())


@pytest.mark.parametrize(("text", "ending"), [(karpathy, "json"), (coco, "json"), (open_clip, "csv"), (labels, "csv")])
def test_the_tables_give_the_split_if_one_folder_serves_several_parts(text, ending: str) -> None:
    photos("{path}", path=[f"data/images/{name}" for name in NAMES])
    Path("data/annotations").mkdir()
    for part in set(PARTS):
        rows = {name: n for n, name in enumerate(NAMES) if PARTS[n] == part}
        Path(f"data/annotations/coco_{part}.{ending}").write_text(text(rows), "utf-8")
    images = found("data").images
    assert {f"{path.parent.name}/{path.name}": part for path, part in zip(images.paths, images.parts, strict=True)} == (
        dict(zip(NAMES, PARTS, strict=True))
    )


@pytest.mark.parametrize(("views", "names_split"), [(2, True), (2, False), (1, False), (6, True)])
def test_the_views_of_a_study_get_its_report_and_stay_together(views: int, names_split: bool) -> None:
    records: dict[str, list[dict]] = {"train": [], "val": [], "test": []}
    for n, part in enumerate(PARTS):
        paths = [f"CXR{n}_IM-{7 * n:04}/{view}.png" for view in range(views)]
        photos("{path}", path=[f"data/images/{path}" for path in paths])
        records[part].append(
            {"id": n, "report": report(n), "image_path": paths} | ({"split": part} if names_split else {})
        )
    Path("data/annotation.json").write_text(json.dumps(records), "utf-8")
    result = found("data")
    images = result.images
    assert Counter(zip(images.texts, images.parts, strict=True)) == {
        ((report(n),), p): views for n, p in enumerate(PARTS)
    }
    assert len(set(images.groups)) == (len(PARTS) if views > 1 else 0)
    assert result.experiment.data.partition.name == "dirichlet"


@pytest.mark.parametrize("further", ["", ",impression"])
def test_findings_in_whole_sentences_are_captions(further: str) -> None:
    paths = photos("{path}", path=[f"data/{n}.png" for n in range(18)])
    rows = [f"{path.name},{report(n)}{further and f',Opacity number {n} is seen.'}" for n, path in enumerate(paths)]
    Path("data/reports.csv").write_text("\n".join([f"path,findings{further}", *rows, ""]), "utf-8")
    assert set(found("data").images.texts) == {(report(n),) for n in range(18)}


def test_findings_that_are_a_few_sentences_stay_classes() -> None:
    paths = photos("{path}", path=[f"data/{n}.png" for n in range(18)])
    rows = [f"{path.name},{['The lungs are clear.', 'There is a mass.'][n % 2]}" for n, path in enumerate(paths)]
    Path("data/reports.csv").write_text("\n".join(["path,findings", *rows, ""]), "utf-8")
    assert len(found("data").images.classes) == 2


def test_studies_are_captions_even_if_most_reports_are_the_same() -> None:
    texts = [report(n) if n % 4 == 0 else "The lungs are clear. No acute disease is seen." for n in range(len(PARTS))]
    records: dict[str, list[dict]] = {"train": [], "val": [], "test": []}
    for n, part in enumerate(PARTS):
        paths = [f"CXR{n}/{view}.png" for view in range(2)]
        photos("{path}", path=[f"data/images/{path}" for path in paths])
        records[part].append({"id": n, "report": texts[n], "image_path": paths})
    Path("data/annotation.json").write_text(json.dumps(records), "utf-8")
    assert set(found("data").images.texts) == {(text,) for text in texts}
