"""`quorate init` reads captions as people have them, and leaves data with classes alone."""

import json
from pathlib import Path

import pytest

from quorate import ConfigError, DataError
from quorate.use.labelled import source
from quorate.workers.execution.site import read_site
from tests.support.layouts import Found, expand, found, photos, run_init
from tests.support.product import Choices, Data, read_images

TEXTS = expand("a {a} {b}, on the {x}", a=["red", "blue", "beige"], b=["disc", "café"], x=["left", "right"])
TWO = {f"{100 + n}.png": [text, f"we see ' ' {text}"] for n, text in enumerate(TEXTS)}
ONE = {name: own[:1] for name, own in TWO.items()}
NAMES = list(TWO)


@pytest.fixture(autouse=True)
def _here(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("QUORATE_CACHE", str(tmp_path / "cache"))


def draw(*folders: str) -> list[Path]:
    return [photos(f"data/{folders[n % len(folders)]}/{name}")[0] for n, name in enumerate(NAMES)]


def write(name: str, value: object) -> None:
    Path("data", name).parent.mkdir(exist_ok=True)
    Path("data", name).write_text(value if isinstance(value, str) else json.dumps(value), "utf-8")


def rows(header: str, row: str) -> str:
    lines = (row.format(name, *own, here=Path.cwd(), odd=n % 2) for n, (name, own) in enumerate(TWO.items()))
    return "\n".join([header, *lines, ""]).lstrip()


def coco(names: list[str] = NAMES) -> dict:
    notes = [{"image_id": i, "caption": text.replace(", ", ",\n")} for i, n in enumerate(names) for text in TWO[n]]
    return {"images": [{"id": i, "file_name": name} for i, name in enumerate(names)], "annotations": notes}


def karpathy() -> dict:
    entries = [{"filename": n, "sentences": [{"raw": a}, {"tokens": b.split()}]} for n, (a, b) in TWO.items()]
    return {"images": [own | {"split": ["train", "restval", "val", "test"][n % 4]} for n, own in enumerate(entries)]}


def beside(*folders: str, suffix: str = ".txt", encoding: str = "utf-8") -> None:
    for path in draw(*folders):
        path.with_suffix(suffix).write_bytes("\r\n\r\n".join(TWO[path.name]).encode(encoding))


def captions(result: Found) -> dict[str, list[str]]:
    assert result.experiment.objective == "captions"
    return {path.name: list(own) for path, own in zip(result.images.paths, result.images.texts, strict=True)}


@pytest.mark.parametrize(
    ("file", "content"),
    [
        ("annotations/captions.json", coco()),
        ("dataset.json", karpathy()),
        ("texts.json", TWO),
        ("texts.json", [{"image": f"images/{name}", "caption": text} for name in TWO for text in TWO[name]]),
    ],
)
def test_captions_in_json_are_read(file: str, content: object) -> None:
    draw("images")
    write(file, content)
    assert captions(found("data")) == captions(found(f"data/{file}")) == TWO


def test_cocos_files_give_the_split() -> None:
    draw("train2017", "val2017")
    photos("data/val2017/7.png")
    val = coco(NAMES[1::2])
    val["images"].insert(0, {"id": 77, "file_name": "7.png"})
    write("annotations/captions_train2017.json", coco(NAMES[::2]))
    write("annotations/captions_val2017.json", val)
    write("annotations/instances_val2017.json", val | {"annotations": [{"image_id": 1, "bbox": [1, 2, 3, 4]}]})
    result = found("data")
    assert captions(result) == TWO and result.paths("not in the table") == ["val2017/7.png"]
    assert sorted(path.name for path in result.files("test")) == NAMES[1::2]
    assert "class" not in run_init("data", "--backbone", "tiny", "--match", "name")


def test_karpathys_split_wins_over_the_folders() -> None:
    pairs = zip(karpathy()["images"], draw("train2014", "val2014", "val2014", "val2014"), strict=True)
    write("dataset_coco.json", {"images": [own | {"filepath": path.parent.name} for own, path in pairs]})
    images = found("data").images
    parts = {path.name: part for path, part in zip(images.paths, images.parts, strict=True)}
    assert [parts[name] for name in NAMES] == ["train", "train", "val", "test"] * 3


@pytest.mark.parametrize(
    ("file", "header", "row", "expected"),
    [
        ("train.csv", "filepath\ttitle", "images/{}\t{}", ONE),
        ("train.tsv", "title\tfilepath", '"{1}"\t{here}/data/images/{0}', ONE),
        ("train.tsv", "filepath\ttitle", '/gone/{}\t"Oh" {}', {n: [f'"Oh" {own[0]}'] for n, own in ONE.items()}),
        ("shop.csv", "photo;stock;Product Name", "{};{odd};{}", ONE),
        ("scans.csv", "file;report_id;report", "{0};R{0}x;{1}", ONE),
        ("all.csv", "image;caption_1;caption_2;caption_3", "{};;{};{}", TWO),
        ("captions.txt", "image,caption", '{0},"{1}"\n{0},"{2}"', TWO),
        ("Flickr8k.token.txt", "", "{0}#0\t{1}\n{0}#1\t{2}", TWO),
        ("results_20130124.token", "", "{0}#0\t{1}\n{0}#1\t{2}", TWO),
        ("captions.txt", "image_name,comment_number,comment", '{0},0,"{1}"\n{0},1,"{2}"', TWO),
        ("results.csv", "image_name| comment_number| comment", "{0}| 0| {1}\n{0}| 1| {2}", TWO),
        ("d.jsonl", "", '{{"image": "{}", "caption": "{}", "caption_2": "{}"}}', TWO),
        ("d.jsonl", "", '{{"image": "{}", "report": "{}"}}', ONE),
        ("metadata.jsonl", "", '{{"file_name": "images/{}", "text": ["{}", "{}"]}}', TWO),
    ],
    ids=[
        "open_clip",
        "absolute",
        "quotes",
        "products",
        "reports",
        "numbered",
        "rows",
        "tokens",
        "30k",
        "comments",
        "pipes",
        "keys",
        "key",
        "metadata",
    ],
)
def test_captions_in_a_table_are_read(file: str, header: str, row: str, expected: dict) -> None:
    draw("images")
    write(file, rows(header, row))
    assert captions(found("data")) == expected


@pytest.mark.parametrize(
    ("folders", "suffix", "encoding"),
    [(".", ".txt", "utf-8"), ("00000 00001", ".txt", "utf-8-sig"), ("10_disc", ".caption", "utf-16")],
)
def test_each_line_beside_an_image_is_a_caption(folders: str, suffix: str, encoding: str) -> None:
    beside(*folders.split(), suffix=suffix, encoding=encoding)
    empty, _ = photos(f"data/{folders.split(maxsplit=1)[0]}/{{i}}.png", i=[1, 2])
    empty.with_suffix(suffix).write_text(" \n")
    result = found("data")
    assert captions(result) == TWO and result.has_simulated_owners
    assert len(result.paths("no caption")) == 2 and "not images" not in result.kinds


def test_class_folders_that_begin_with_a_number_stay_classes() -> None:
    beside("10_mm", "20_mm")
    result = found("data")
    assert len(result.images.classes) == 2 and captions(result.following("unused captions")) == TWO


@pytest.mark.parametrize(("key", "gap"), [("caption", ""), ("text", None), ("text", float("nan")), ("captions", [7])])
def test_a_gap_in_records_matters_only_under_the_key_that_is_read(key: str, gap: object) -> None:
    draw("images")
    records = [{"image": name, key: b, "description": a} for name, (a, b) in TWO.items()]
    records[2][key] = gap
    write("d.json", records)
    with pytest.raises(DataError, match=r"d.json: entry 3\b"):
        found("data")
    assert captions(found("data", "--role", "caption=description")) == ONE
    write("d.json", [own | {"label": ["cat", "dog"][n % 2]} for n, own in enumerate(records)])
    with pytest.raises(DataError, match="--role class=label"):
        found("data")


def test_the_original_captions_win_and_the_other_file_is_named() -> None:
    draw("images")
    write("Flickr8k.token.txt", rows("", "{0}#0\t{1}"))
    write("Flickr8k.lemma.token.txt", rows("", "{0}#0\t{2}"))
    assert captions(found("data")) == ONE and "lemma" in run_init("data", "--backbone", "tiny", "--match", "name")


def test_a_site_reads_an_edited_caption() -> None:
    beside("clinic-a", "clinic-b/old")
    assert list(found("data").owners.clients) == ["clinic-a", "clinic-b"]
    run_init("data", "--site", "--to", "site.yaml")
    for text in ("a red boat", "a red coat"):
        write("clinic-a/100.txt", text)
        assert read_images(read_site(Path("site.yaml")).data, Path("cache")).texts[0] == (text,)


@pytest.mark.parametrize("text", ["0 0.5 0.5 0.2 1e-3", "traffic light 0.0 0 1.5 587 173", "cat", "", "Photo by Ann"])
def test_boxes_and_notes_are_no_captions(text: str) -> None:
    for path in draw("."):
        path.with_suffix(".txt").write_text(
            text.replace("0.", f"{path.stem}.").replace("cat", "cat" + "s" * int(path.stem[2]))
        )
    write("README.txt", "These are our pictures.")
    with pytest.raises(DataError, match="no classes"):
        found("data")


@pytest.mark.parametrize("file", ["", "dataset.json", "texts.csv"])
def test_class_folders_stay_classes_until_the_captions_are_named(file: str) -> None:
    (draw if file else beside)("cat", "dog")
    if file:
        write(file, karpathy() if "json" in file else rows("file;text1;text2", "{};{};{}"))
    result = found("data")
    assert result.images.classes == ("cat", "dog")
    chosen = result.following("unused captions")
    assert captions(chosen) == TWO and list(chosen.owners.clients) == ["cat", "dog"]


@pytest.mark.parametrize(
    ("header", "row"),
    [
        ("file;description", "{};a kind of cat {odd}"),
        ("file;title;label", "{};{};{odd}"),
        ("file;report;a;b", "{};{};{odd};1"),
    ],
)
def test_tables_with_classes_keep_them(header: str, row: str) -> None:
    draw("images")
    write("table.csv", rows(header, row))
    assert len(found("data").images.classes) == 2


@pytest.mark.parametrize("named_by", ["option", "column", "files"])
def test_folders_that_are_known_as_owners_are_no_classes(named_by: str) -> None:
    (beside if named_by == "option" else draw)("n0/images", "n1/images")
    if named_by == "column":
        write("all.csv", rows("file;caption_1;caption_2;owner", "{};{};{};n{odd}"))
    for n in range(2) if named_by == "files" else ():
        write(f"n{n}/captions.json", coco(NAMES[n::2]))
    result = found("data", *(["--role", "owner=folder1"] if named_by == "option" else []))
    assert captions(result) == TWO and list(result.owners.clients) == ["n0", "n1"]


def test_a_classifier_still_takes_a_captioned_folder_of_one_class() -> None:
    draw("cat")
    write("dataset.json", karpathy())
    labelled = source._discovered(Path("data").absolute(), Choices(), Path("cache"), ["cat", "dog"], "single_label")
    assert labelled.images.classes == ("cat",)


def test_a_stored_join_still_reads_the_plain_records() -> None:
    draw("images")
    write("d.json", karpathy())
    params = {"root": "data", "roles": {"class": "d.json:split"}, "tables": {"d.json": {"key": "filename"}}}
    params["match"] = "name"
    assert "restval" in read_images(Data(name="folder", params=params), Path("cache")).classes


@pytest.mark.parametrize(
    ("section", "change"),
    [
        ("annotations", {"image_id": 99}),
        ("annotations", {"caption": None}),
        ("annotations", {"caption": " "}),
        ("images", {"id": 0}),
        ("images", {"file_name": 7}),
    ],
)
def test_a_bad_record_is_named_even_beside_a_good_file(section: str, change: dict) -> None:
    draw("images")
    content = coco(NAMES[6:])
    content[section][2] |= change
    write("captions_train.json", coco(NAMES[:6]))
    write("captions_val.json", content)
    for options in ([], ["--role", "caption=caption"]):
        with pytest.raises(DataError, match=r"captions_val.json: entry 3\b"):
            found("data", *options)


@pytest.mark.parametrize(
    ("text", "place"),
    [(json.dumps(coco())[:-30], "line 1 column"), (json.dumps(TWO | {"101.png": "ab " * 5000}), "entry 2")],
    ids=["truncated", "huge"],
)
def test_broken_json_is_named(text: str, place: str) -> None:
    draw("images")
    write("captions.json", text)
    with pytest.raises(DataError, match=f"captions.json: .*{place}"):
        found("data")


@pytest.mark.parametrize("line", [b"caf\xe9", b"a\0b\0", b"ab " * 5000], ids=["cp1252", "zeros", "huge"])
def test_a_bad_text_file_is_named(line: bytes) -> None:
    beside(".")
    Path("data/103.txt").write_bytes(b"a boat\n" + line)
    with pytest.raises(DataError, match=r"103.txt: line 2"):
        found("data")


@pytest.mark.parametrize("other", ["class=name", "caption=report"])
def test_captions_have_one_source(other: str) -> None:
    draw(".")
    with pytest.raises(ConfigError, match="role caption"):
        found("data", "--role", "caption=title", "--role", other)


@pytest.mark.parametrize("name", ["captions_{}2017.json", "{}.json"])
@pytest.mark.parametrize("length", [0, 60], ids=["empty", "cut"])
def test_json_that_ends_before_its_first_caption_is_named(name: str, length: int) -> None:
    draw("train2017", "val2017")
    broken = f"annotations/{name.format('train')}"
    write(broken, json.dumps(coco(NAMES[::2]))[:length])
    write(f"annotations/{name.format('val')}", coco(NAMES[1::2]))
    for given in ("data", f"data/{broken}"):
        with pytest.raises(DataError, match=f"{broken}: .*line 1"):
            found(given)


@pytest.mark.parametrize("name", ["notes.json", "train.json", "captions.json", "metadata.jsonl"])
def test_broken_json_leaves_class_folders_readable(name: str) -> None:
    draw("cat", "dog")
    write(name, '{"images": [')
    assert found("data").images.classes == ("cat", "dog")


def test_a_huge_caption_is_named_by_its_entry() -> None:
    draw("images")
    annotated, listed = coco(), karpathy()
    annotated["annotations"][7]["caption"] = listed["images"][7]["sentences"][0]["raw"] = "long word " * 200_000
    for content in (annotated, listed):
        write("d.json", content)
        with pytest.raises(DataError, match=r"d.json: entry 8\b"):
            found("data")


@pytest.mark.parametrize(
    "report",
    [
        "FINAL REPORT\nEXAMINATION: CHEST\n\nFINDINGS:\n{}.\n____\nIMPRESSION:\nNormal.\n",
        "Findings: {}\nImpression: nothing new",
        "The heart is of normal size, and the lungs are clear. There is\n{}.\nNo change.",
    ],
    ids=["headings", "run-in", "wrapped"],
)
def test_a_report_is_one_caption(report: str) -> None:
    for path in draw("images"):
        path.with_suffix(".txt").write_text(report.format(ONE[path.name][0]), "utf-8")
    result = found("data")
    assert captions(result) == {name: [" ".join(report.format(*own).split())] for name, own in ONE.items()}
    assert "reports" in result.kinds and "lines" not in result.kinds


@pytest.mark.parametrize(
    "text",
    [
        "A man rides a horse.\nA rider on a beach .",
        "a man rides a horse\na rider is on a beach",
        "A man on a horse\na rider gallops along the beach in the evening.",
        "A MAN RIDES A HORSE\nA clock shows 10:30 at night.",
    ],
)
def test_captions_on_lines_of_their_own_are_no_report(text: str) -> None:
    beside("images")
    write("images/100.txt", text)
    result = found("data")
    assert captions(result)["100.png"] == text.splitlines()
    assert "lines" in result.kinds and "reports" not in result.kinds


LIST, REPORT = "Dogs play beside {}.\nTwo dogs are on a lawn.", "Two dogs: one is black, the other white.\nThey see {}."


@pytest.mark.parametrize(("usual", "odd"), [(LIST, REPORT), (REPORT, LIST)])
def test_a_text_file_is_read_as_most_others_are(usual: str, odd: str) -> None:
    for path in draw("images"):
        path.with_suffix(".txt").write_text(
            (odd if path.name == "100.png" else usual).format(ONE[path.name][0]), "utf-8"
        )
    assert {len(own) for own in captions(found("data")).values()} == {2 if usual == LIST else 1}


def test_text_files_that_are_not_read_are_named_with_the_cure() -> None:
    draw("images")
    for name in NAMES:
        write(f"captions/{name[:3]}.txt", "boat")
    for options in ([], ["--role", "caption=*.txt"]):
        with pytest.raises(DataError, match=r"captions/100.txt.* move"):
            found("data", *options)
    for file in list(Path("data/captions").iterdir()):
        file.rename(f"data/images/{file.name}")
    with pytest.raises(DataError, match=r"--role 'caption=\*.txt'"):
        found("data")


def test_an_empty_column_of_captions_is_named() -> None:
    draw("images")
    write("shop.csv", rows("image,description", "images/{},"))
    for given in ("data", "data/shop.csv"):
        with pytest.raises(DataError, match=r"'description' .* captions"):
            found(given)
