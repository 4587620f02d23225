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

from quorate.infra.formats.yaml_files import read_mapping
from quorate.orchestrator.discovery.labelled import read_labelled
from quorate.orchestrator.discovery.reading import Choices
from quorate.orchestrator.use.review import data_section, saved_file
from quorate.schemas.errors import ConfigError, DataError
from quorate.workers.data.owners import read_owners
from tests.support.api_experiments import TOY, asked
from tests.support.formats import assert_recorded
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


@pytest.mark.slow
def test_a_folder_trains_with_one_command_and_a_later_round_finds_its_new_images():
    review("images")
    save(f"{WRONG},amber\n")
    review("images", "--apply", "--set", "rounds.versions=1", "--set", f"model={TOY}")
    assert labels_of("found.yaml")[WRONG] == "amber" and Path("runs/found/report.json").exists()
    assert data_section.names_table(Path("found.yaml"), Path("found.csv"))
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
    file.write_text(yaml.safe_dump(values | yaml.safe_load(said[said.index("  data:") :])))
    assert labels_of(file) == labels_of("images")


@pytest.mark.parametrize(
    "data",
    [
        "data: {params: {root: old}, hold_out: [a]}",
        "data: {name: folder,\n  params: {root: old}, hold_out: [a]}",
        "data:\r\n    params:\r\n        root: old\r\n        layout:\r\n        - '*'\r\n    hold_out: [a]",
        "data:  # mine\n  hold_out: [a]\n  name: folder  # why\n  params: {root: old,\n    layout: ['*']}",
    ],
)
def test_only_the_source_of_the_data_changes_in_a_file(data):
    (file := Path("mine.yaml")).write_text(f"name: mine  # first\n{data}\n# second\nmethod: logistic")
    file.chmod(0o640)
    params = {"file": "a: b.csv", "separator": "|"}
    assert data_section.replace_in(file, params) and not data_section.replace_in(file, params)
    data = {"name": "csv", "params": params, "hold_out": ["a"]}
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


def test_a_source_that_has_changed_since_the_page_is_reviewed_again():
    review("site.yaml")
    saved = save(f"{WRONG},amber\n")
    Path(FIRST).rename(moved := "images/flat/blue/moved.png")
    assert "differ from" in refusal("site.yaml", "--apply")
    review("site.yaml", "--force")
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
    monkeypatch.setattr("quorate.orchestrator.cli.review.run", click.Command("run", callback=lambda **_: None))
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
    assert read_mapping(file)["data"]["params"] == {"file": "found.csv", "on_unreadable": "skip"}
    assert b"\n" not in file.read_bytes().replace(b"\r\n", b"")


def test_a_file_that_reads_the_table_with_a_layout_keeps_it():
    Path("mine.yaml").write_text("data: {name: csv, params: {file: ./found.csv, layout: '*/{owner}/*/*'}}")
    assert not data_section.replace_in(Path("mine.yaml"), {"file": "found.csv"})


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
    monkeypatch.setattr("quorate.orchestrator.cli.review.run", click.Command("run", callback=lambda **_: None))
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
    assert data_section.names_table(file, Path("found.csv")) and before[:3] == counts and division(file) == before
    assert kind != "folder" or (TOY in file.read_text() and "siglip" not in file.read_text().lower())
    review(source)
