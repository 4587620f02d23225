"""`quorate review --apply` takes what the page has saved, and later rounds add to it."""

import csv
import json
import os
import re
import shutil
from pathlib import Path

import click
import pytest
import yaml

from quorate import ConfigError, DataError
from quorate.infra.formats.yaml_files import read_mapping
from quorate.use.review import data_section, saved_file
from tests.support.api_experiments import TOY, asked
from tests.support.formats import assert_recorded
from tests.support.product import Choices, Data, read_experiment, read_labelled, read_owners
from tests.support.site_federation import command, site_in
from tests.support.toys import paint

WRONG, FIRST, SECOND = "images/flat/blue/x.png", "images/flat/green/000.png", "images/noisy/green/001.png"


@pytest.fixture(autouse=True)
def images(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("HOME", str(tmp_path))
    paint(tmp_path / "images", domains=("flat", "noisy"))
    Path("images/flat/amber/001.png").rename(WRONG)
    site_in(tmp_path)


def review(source, *words):
    done = command("review", source, "--to", "found", "--backbone", TOY, *words)
    assert done.exit_code == 0, done.output or done.exception
    return done


def save(text, ending="", folder="Downloads"):
    file = Path(folder, f"{saved_file.stem_for(Path('found.csv'))}{ending}.csv")
    file.parent.mkdir(exist_ok=True)
    file.write_text(f"path,label\n{text}", encoding="utf-8-sig")
    return file


def labels_of(source):
    found = read_labelled(Path(source), Choices(), Path("cache"))
    return {os.path.relpath(path): own[0] for path, own in zip(found.images.paths, found.labels, strict=True)}


def edit(old, new):
    (table := Path("found.csv")).write_bytes(table.read_bytes().replace(old.encode(), new.encode()))


def findings_of(source="site.yaml"):
    images = read_labelled(Path(source), Choices(), Path("cache")).images
    return {finding.kind: list(map(os.path.relpath, finding.paths)) for finding in images.findings}


def on_the_page():
    data = re.search(r'id="data">(.*?)</script>', Path("found.html").read_text(encoding="utf-8"))[1]
    return {image["cell"] for image in json.loads(data)["images"]}


def test_a_site_reads_the_corrections_of_two_rounds_and_is_not_asked_again():
    expected = labels_of("site.yaml") | {WRONG: "amber"}
    del expected[FIRST]
    review("site.yaml")
    os.utime(save(f"{WRONG},green\n"), (0, Path("found.html").stat().st_mtime))
    save(f"{WRONG},amber\n{FIRST},\n", " (1)")
    said = review("site.yaml", "--apply").stdout
    assert "0 kept, 1 changed, 1 left out" in said and "restart" in said and not Path("runs").exists()
    assert labels_of("site.yaml") == expected
    review("site.yaml")
    assert on_the_page() == expected.keys() - {WRONG}
    assert "older than the page" in str(command("review", "site.yaml", "--to", "found", "--apply").exception)
    review("site.yaml", "--apply", "--saved", str(save(f"{SECOND},blue\n", folder="elsewhere")))
    assert labels_of("site.yaml") == expected | {SECOND: "blue"}
    for source in ("images", "site.yaml", "found.csv"):
        review(source)
        assert on_the_page() == expected.keys() - {WRONG, SECOND}
        assert labels_of("site.yaml") == expected | {SECOND: "blue"}


def test_a_folder_trains_with_one_command_and_a_later_round_finds_its_new_images():
    review("images")
    save(f"{WRONG},amber\n")
    review("images", "--apply", "--set", "rounds.versions=1", "--set", f"model={TOY}")
    assert labels_of("found.yaml")[WRONG] == "amber" and Path("runs/found/report.json").exists()
    assert data_section.table_key(Path("found.yaml"), Path("found.csv")) == "corrections"
    Path("images/flat/green/new.png").write_bytes(Path(FIRST).read_bytes())
    review("images")
    assert "images/flat/green/new.png" in on_the_page() and labels_of("found.yaml")[WRONG] == "amber"


def test_another_experiment_with_the_name_of_the_table_stays_as_it_is():
    Path("found.yaml").write_text(text := yaml.safe_dump(asked()))
    review("images")
    save(f"{WRONG},amber\n")
    assert "reads other data" in str(command("review", "images", "--to", "found", "--apply").exception)
    assert Path("found.yaml").read_text() == text


def test_a_new_name_for_the_table_keeps_the_checked_images():
    review("site.yaml")
    save(f"{WRONG},blue\n")
    review("site.yaml", "--apply")
    assert_recorded("commands.txt", "review site.yaml --apply", Path("found.csv").read_text("utf-8-sig").split()[:1])
    assert "0 of 59 labels, besides 1" in command("review", "site.yaml", "--backbone", TOY).stdout
    with open("site-review.csv", encoding="utf-8-sig") as file:
        assert [(row["path"], row["suggestion"]) for row in csv.DictReader(file) if row["checked"]] == [(WRONG, "")]


def test_a_wrong_saved_file_changes_nothing():
    review("site.yaml")
    before = Path("found.csv").read_bytes(), Path("site.yaml").read_bytes()
    error = command("review", "site.yaml", "--to", "found", "--apply").exception
    assert isinstance(error, ConfigError) and "press Save" in str(error)
    for text, message in {
        "": "no answers",
        "other.png,amber\n": "has no row for other.png",
        f"{WRONG},red\n": "not a class",
        f"{WRONG},amber\n{WRONG},blue\n": "second label",
        f"{WRONG},": "ends within a row",
        WRONG: "1 cells for 2 columns",
        f"{WRONG},{'a' * 10**6}\n": "row 2",
    }.items():
        save(text)
        error = command("review", "site.yaml", "--to", "found", "--apply").exception
        assert isinstance(error, DataError) and message in str(error)
    assert (Path("found.csv").read_bytes(), Path("site.yaml").read_bytes()) == before


def test_the_folder_of_downloads_may_have_another_name():
    Path(".config").mkdir()
    Path(".config/user-dirs.dirs").write_text('XDG_DOWNLOAD_DIR="$HOME/Téléchargements"\n', encoding="utf-8")
    file = save("", folder="Téléchargements")
    assert saved_file.newest(Path("found.csv")) == file.absolute()


@pytest.mark.parametrize("file", ["mine.yaml", "site.yaml"])
def test_the_printed_lines_name_the_table_from_the_folder_of_the_file(file):
    data, file = {"params": {"root": "../images"}}, Path("project", file)
    values = asked(data=data) if file.name == "mine.yaml" else {"data": data, "plugins": [TOY]}
    file.parent.mkdir()
    file.write_text(yaml.safe_dump(values))
    said = review(str(file)).stdout
    file.write_text(yaml.safe_dump(values | {"data": data | yaml.safe_load(said[said.index("  data:") :])["data"]}))
    edit("x.png,blue", "x.png,amber")
    assert labels_of(file) == labels_of("images") | {WRONG: "amber"}


@pytest.mark.parametrize(
    "data",
    [
        "data: {params: {root: old}, hold_out: [a]}",
        "data: {name: folder,\n  params: {root: old}, hold_out: [a]}",
        "data:\r\n    params:\r\n        root: old\r\n        layout:\r\n        - '*'\r\n    hold_out: [a]",
        "data:  # mine\n  hold_out: [a]\n  name: folder  # why\n  params: {root: old,\n    layout: ['*']}",
    ],
)
def test_only_the_corrections_change_in_a_file(data):
    (file := Path("mine.yaml")).write_text(f"name: mine  # first\n{data}\n# second\nmethod: logistic")
    file.chmod(0o640)
    data = read_mapping(file)["data"] | {"corrections": "a: b.csv"}
    for table in ("first.csv", "a: b.csv"):
        assert data_section.replace_in(file, table) and not data_section.replace_in(file, table)
    assert read_mapping(file) == {"name": "mine", "data": data, "method": "logistic"}
    assert all(kept in file.read_text() for kept in ("# first", "\n# second", "root: old"))
    assert file.stat().st_mode & 0o777 == 0o640


def refusal(source, *words):
    before = [Path(name).read_bytes() for name in ("found.csv", "site.yaml")]
    error = command("review", source, "--to", "found", "--backbone", TOY, *words).exception
    assert isinstance(error, ConfigError | DataError)
    assert [Path(name).read_bytes() for name in ("found.csv", "site.yaml")] == before
    return f"{error} {error.hint}"


def apply_at_site():
    review("site.yaml")
    save(f"{WRONG},amber\n")
    review("site.yaml", "--apply")


def test_another_review_does_not_take_rows_or_owners_from_a_table():
    apply_at_site()
    shutil.copytree("images", "others")
    assert "lists 60 images" in refusal("others")
    assert "lists 30 images" in refusal("images", "--exclude", "flat")
    assert "column 'domain'" in refusal("images", "--layout", "*/{class}/*")
    Path(FIRST).write_bytes(b"x")
    assert "lists 1 image" in refusal("images")
    Path(FIRST).unlink()
    assert "not used" not in review("images").output


def test_a_source_that_has_changed_since_the_page_keeps_its_changes():
    review("site.yaml")
    saved = save(f"{WRONG},amber\n")
    Path(FIRST).rename(moved := "images/flat/blue/moved.png")
    review("site.yaml", "--apply", "--saved", str(saved))
    assert [labels_of("site.yaml")[path] for path in (moved, WRONG)] == ["blue", "amber"]


def test_a_saved_file_does_not_overrule_the_spreadsheet():
    apply_at_site()
    review("site.yaml", "--apply")
    (table := Path("found.csv")).write_bytes(table.read_bytes().replace(b"x.png,amber", b"x.png,green"))
    assert "has another label" in refusal("site.yaml", "--apply")
    save(f"{WRONG},amber\n{FIRST},green\n")  # the browser keeps earlier answers
    assert "has another label" in refusal("site.yaml", "--apply")
    review("site.yaml", "--apply", "--saved", str(saved_file.newest(table)))
    assert labels_of("site.yaml")[WRONG] == "amber"


def test_groups_from_two_folder_levels_do_not_look_like_a_change(monkeypatch):
    monkeypatch.setattr("quorate.cli.review.run", click.Command("run", callback=lambda **_: None))
    files = sorted(paint(Path("all"), domains=("flat", "noisy", "striped")).rglob("*.png"))
    rows = [f"{p},{int(p.parent.name == 'amber')},{int(p.parent.name == 'blue')}\n" for p in files]
    Path("own.csv").write_text("path,amber,blue\n" + "".join(rows))
    review("own.csv")
    save("all/flat/blue/000.png,amber\n")
    assert "1 changed" in review("own.csv", "--apply").stdout


def test_only_force_discards_the_answers_in_the_browser():
    def keys(*words):
        review("images", *words)
        return set(re.findall(r'"key": ?"(\w+)"', Path("found.html").read_text(encoding="utf-8")))

    apply_at_site()
    first = keys()
    assert first and keys() == first and not keys("--force") & first


def test_a_read_only_file_stays_and_a_changed_one_keeps_its_line_ends_and_options():
    data = "data:\r\n  params: {root: images, on_unreadable: skip}\r\n"
    (file := Path("site.yaml")).write_bytes(f"{data}plugins: ['{TOY}']\r\n".encode())
    review("site.yaml")
    save(f"{WRONG},amber\n")
    file.chmod(0o444)
    assert "read-only" in refusal("site.yaml", "--apply")
    file.chmod(0o644)
    review("site.yaml", "--apply")
    assert read_mapping(file)["data"] == yaml.safe_load(data)["data"] | {"corrections": "found.csv"}
    assert b"\n" not in file.read_bytes().replace(b"\r\n", b"")


def test_a_file_that_reads_the_table_with_a_layout_keeps_it():
    Path("mine.yaml").write_text("data: {name: csv, params: {file: ./found.csv, layout: '*/{owner}/*/*'}}")
    assert not data_section.replace_in(Path("mine.yaml"), "found.csv")


def division(source):
    """Each owner's files with their parts, and the files of each group."""
    data = read_labelled(Path(source), Choices(), Path("cache")).data
    owners, parts, groups = read_owners(data, seed=0, cache=Path("cache")), {}, {}
    for name, owner in (owners.clients | owners.held_out).items():
        paths = [os.path.relpath(path) for path in owner.images.paths]
        parts[name] = [{paths[i] for i in part} for part in (owner.parts.train, owner.parts.val, owner.parts.test)]
        for path, group in zip(paths, owner.images.groups, strict=False):
            groups.setdefault(group, set()).add(path)
    return len(owners.clients), len(owners.held_out), len(groups), parts, sorted(map(sorted, groups.values()))


@pytest.mark.parametrize(
    ("pattern", "kind", "hold_out", "counts"),
    [
        ("{owner}/{label}/{n}", "folder", [], (3, 0, 0)),
        ("{owner}/{label}/patient{patient}_{n}", "folder", [], (3, 0, 15)),
        ("{owner}/{part}/{label}/{n}", "folder", [], (3, 0, 0)),
        ("{owner}/{label}/patient{patient}_{n}", "experiment", ["flat"], (2, 1, 15)),
        ("{owner}/{part}/{label}/patient{patient}_{n}", "site", [], (1, 0, 15)),
    ],
)
def test_the_table_gives_the_same_owners_groups_and_split(pattern, kind, hold_out, counts, monkeypatch):
    monkeypatch.setattr("quorate.cli.review.run", click.Command("run", callback=lambda **_: None))
    paint(Path("all"), domains=(owners := ("flat", "noisy", "striped")))
    for n, path in enumerate(sorted(Path("all").rglob("*.png"))):
        owner, label = path.parts[1:3]
        names = {"part": "train" if n % 5 else "test", "patient": 10 + 5 * owners.index(owner) + n % 5}
        os.renames(path, last := f"set/{pattern.format(owner=owner, label=label, n=100 + n, **names)}.png")
    assert command("init", "set", "--to", "first.yaml", *["--site"] * (kind == "site")).exit_code == 0
    if hold_out:
        values = read_mapping(Path("first.yaml"))
        Path("first.yaml").write_text(yaml.safe_dump(values | {"data": values["data"] | {"hold_out": hold_out}}))
    before, source = division("first.yaml"), "set" if kind == "folder" else "first.yaml"
    review(source)
    save(f"{last},{label}\n")
    review(source, "--apply")
    file = Path("found.yaml" if kind == "folder" else source)
    assert read_mapping(file)["data"]["corrections"] == "found.csv"
    assert before[:3] == counts and division(file) == before
    assert kind != "folder" or (TOY in file.read_text() and "siglip" not in file.read_text().lower())
    review(source)


def test_a_run_after_a_review_uses_new_images_classes_and_owners():
    rounds = {"versions": 1, "in_flight": 2, "quorum": 2, "floor": 1}
    Path("mine.yaml").write_text(yaml.safe_dump(asked(method="logistic", rounds=rounds)))
    review("mine.yaml")
    save(f"{WRONG},amber\n{FIRST},\n")
    review("mine.yaml", "--apply")
    (paint(Path("later"), domains=("flat", "noisy", "striped")) / "striped").rename("images/striped")
    Path("images/striped/green").rename("images/striped/grey")
    expected = labels_of("site.yaml") | {WRONG: "amber"}
    del expected[FIRST]
    assert labels_of("mine.yaml") == expected
    assert findings_of("mine.yaml") == {"corrected": [WRONG], "in a review": [FIRST]}
    said = command("run", "mine.yaml", "--name", "february", "--set", "start_from=mine").output
    assert "3 owners with 89 images, 4 classes" in said


@pytest.mark.parametrize(
    ("moved", "label", "kinds"),
    [
        ("images/noisy/blue/y.png", "amber", {"corrected", "correction moved"}),
        ("images/flat/amber/x.png", "amber", set()),
        ("images/flat/green/x.png", "green", {"correction outdated"}),
        ("away.png", None, {"correction without image"}),
    ],
)
def test_a_correction_follows_its_file_unless_the_source_has_a_newer_label(moved, label, kinds):
    apply_at_site()
    Path(WRONG).rename(moved)
    assert labels_of("site.yaml").get(moved) == label and findings_of().keys() == kinds
    review("site.yaml")
    assert labels_of("site.yaml").get(moved) == label and (moved in on_the_page()) == (label == "green")


def test_a_correction_outlasts_a_review_while_its_owner_is_away():
    apply_at_site()
    Path("images/flat").rename("away")
    review("site.yaml")
    Path("away").rename("images/flat")
    assert findings_of() == {"corrected": [WRONG]}


def test_a_correction_stays_with_its_picture_and_else_with_its_path():
    apply_at_site()
    Path(WRONG).rename(moved := "images/flat/blue/y.png")
    Path(WRONG).write_bytes(Path(FIRST).read_bytes())
    assert findings_of()["corrected"] == [moved]
    Path(moved).unlink()
    assert findings_of() == {"corrected": [WRONG], "corrected file edited": [WRONG]}


def test_corrections_hold_if_the_images_are_mounted_elsewhere_and_classes_are_renamed():
    apply_at_site()
    Path("images").rename("mounted")
    params = {"root": "mounted", "classes": {"amber": "yellow", "blue": "navy"}}
    Path("site.yaml").write_text(yaml.safe_dump({"data": {"params": params, "corrections": "found.csv"}}))
    labels = labels_of("site.yaml")
    assert labels["mounted/flat/blue/x.png"] == "yellow" and set(labels.values()) == {"yellow", "navy", "green"}


def test_corrections_hold_if_their_class_is_renamed_and_one_of_its_images_gets_another_label():
    review("site.yaml")
    save(f"{WRONG},amber\n{FIRST},\n{SECOND},blue\n")
    review("site.yaml", "--apply")
    for folder in list(Path("images").glob("*/green")):
        folder.rename(folder.with_name("lime"))
    Path("images/flat/lime/002.png").rename("images/flat/amber/moved.png")
    labels = labels_of("site.yaml")
    assert FIRST.replace("green", "lime") not in labels and labels[SECOND.replace("green", "lime")] == "blue"
    assert labels["images/flat/amber/moved.png"] == "amber"


def test_several_labels_are_corrected_and_later_changes_of_the_source_count():
    rows = "".join(f"{path},{path.parent.name};{path.parts[1]}\n" for path in Path("images").rglob("*.png"))
    Path("own.csv").write_text(f"path,labels\n{rows}")
    site_in(Path.cwd(), data={"name": "csv", "params": {"file": "own.csv", "separator": ";"}})
    review("site.yaml")
    save(f"{WRONG},amber\n{WRONG},flat\n{FIRST},\n")
    review("site.yaml", "--apply")
    Path("own.csv").write_text("path,labels\n" + rows.replace(f"{SECOND},green", f"{SECOND},blue"))
    found = read_labelled(Path("site.yaml"), Choices(), Path("cache"))
    labels = dict(zip(map(os.path.relpath, found.images.paths), found.labels, strict=True))
    assert [labels[path] for path in (WRONG, FIRST, SECOND)] == [("amber", "flat"), (), ("blue", "noisy")]


def test_a_spreadsheet_may_move_columns_and_a_typed_class_is_named():
    review("site.yaml")
    edit(f"{FIRST},green", f"{FIRST},blue.")
    edit(f"{SECOND},green", f"{SECOND},Blue")
    edit("path,label", "Path,LABEL")
    lines = Path("found.csv").read_text("utf-8-sig").splitlines()
    Path("found.csv").write_text("".join(";".join(line.split(",")[::-1]) + "\n" for line in lines))
    save(f"{WRONG},amber\n")
    assert "'blue.'" in review("site.yaml", "--apply").stderr and "correction adds class" in findings_of()
    assert [labels_of("site.yaml")[path] for path in (WRONG, FIRST, SECOND)] == ["amber", "blue.", "blue"]


def test_an_older_table_does_not_replace_newer_corrections():
    review("site.yaml", "--to", "older")
    apply_at_site()
    assert "found.csv" in refusal("site.yaml", "--to", "older", "--apply", "--saved", str(save(f"{FIRST},blue\n")))


def test_a_table_that_replaced_its_source_keeps_its_rows_and_names_the_images_that_it_misses():
    rows = "".join(
        f"{path},{label},,0,\n" for path, label in (labels_of("images") | {WRONG: "amber", FIRST: ""}).items()
    )
    Path("found.csv").write_text(f"path,label,suggestion,suspicion,checked\n{rows}")
    site_in(Path.cwd(), data={"name": "csv", "params": {"file": "found.csv"}})
    before = labels_of("site.yaml")
    assert "not in the review" not in findings_of()
    paint(Path("images"), domains=("striped",))
    assert "misses 30" in review("site.yaml").stderr
    assert labels_of("site.yaml") == before and len(findings_of()["not in the review"]) == 30
    site_in(Path.cwd(), data={"params": {"root": "images"}, "corrections": "found.csv"})
    assert len(labels_of("site.yaml")) == 89 and labels_of("site.yaml").items() > before.items()
    assert findings_of()["correction unchecked"] == [WRONG]


@pytest.mark.parametrize(
    ("name", "text"),
    [
        ("found.csv", "file,class\n"),
        ("found.csv", f"path,labels\n{WRONG},amber\n"),
        ("found.csv", f"path,label\n{WRONG},amber\n{WRONG},green\n"),
        ("found.csv", f"path,label\n{WRONG}"),
        ("found.csv.source", '{"separator": "|", "ima'),
    ],
)
def test_damaged_corrections_are_refused(name, text):
    Path("found.csv").write_text(f"path,label\n{WRONG},amber\n")
    site_in(Path.cwd(), data={"params": {"root": "images"}, "corrections": "found.csv"})
    assert findings_of() == {"corrected": [WRONG]}
    Path(name).write_text(text)
    with pytest.raises(DataError, match=name):
        labels_of("site.yaml")


def test_the_key_is_stored_only_if_it_is_set_and_an_override_starts_at_the_current_folder():
    assert "corrections" not in Data().model_dump_json()
    (file := Path("images/mine.yaml")).write_text(yaml.safe_dump(asked()))
    assert read_experiment(file, ["data.corrections=a.csv"]).data.corrections == os.path.abspath("a.csv")
