"""`quorate init` lists the fields of the images, and the user can give any of them any role."""

import shlex
from pathlib import Path

import pytest
from click.testing import CliRunner

import quorate
from quorate import ConfigError, DataError
from quorate.cli.init import init
from quorate.workers.execution.site import read_site
from tests.support.layouts import Found, answers, expand, found, photos, roles_shown, run_init, table
from tests.support.product import read_images

PETS, CITIES = ("cat", "dog"), ("berlin", "paris")

FIELDS = {
    "class": ("folder1:1", "name:1", "kind"),
    "owner": ("folder1:-1", "name:2", "ward"),
    "split": ("folder2", "name:3", "use"),
    "group": ("folder3", "name:4", "who"),
}
"""In `everything`, each role has the same values in a folder, in the file's name and in a column."""


@pytest.fixture(autouse=True)
def _here(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("QUORATE_CACHE", str(tmp_path / "cache"))


def _with(options: str, source: str = "data") -> Found:
    return found(source, *shlex.split(options))


def _roles_of(result: Found) -> set[tuple[str, ...]]:
    """For each image its name, class and owner, and whether it is tested on."""
    images, labels = result.images, result.labels()
    rows = zip(images.paths, images.clients, images.parts, strict=True)
    return {(path.name, labels[path], owner, part.replace("val", "train")) for path, owner, part in rows}


@pytest.fixture
def everything() -> set[tuple[str, ...]]:
    """32 images in 16 groups, and their true roles."""
    rows, truth = [], set()
    for number, text in enumerate(expand("{c} {o} {s} {p}", p=range(2))):
        pet, city, part, _ = text.split()
        for path in photos(f"data/{pet}-{city}/{part}/x{number}/{pet}_{city}_{part}_{number}_{{i}}.png", i=range(2)):
            rows.append(f"{path.name},{pet},{city},{part},w{number}")
            truth.add((path.name, pet, city, part))
    table("data/about.csv", "file,kind,ward,use,who", *rows)
    return truth


@pytest.mark.parametrize("kinds", ["0000", "1111", "2222", "0122", "1201", "2010", "1002", "0210", "2101"])
def test_any_field_can_have_any_role(everything: set[tuple[str, ...]], kinds: str) -> None:
    options = [f"--role {role}={names[int(kind)]}" for (role, names), kind in zip(FIELDS.items(), kinds, strict=True)]
    result = _with(" ".join(options))
    assert _roles_of(result) == everything
    groups = {(path.parent, group) for path, group in zip(result.images.paths, result.images.groups, strict=True)}
    assert len(groups) == len(set(result.images.groups)) == 16


def test_the_output_says_where_each_role_came_from(everything: set[tuple[str, ...]]) -> None:
    table("data/visits.csv", "day,weather", "1,rain")
    result = _with("--role class=name:1 --role owner=ward --role group=folder3")
    said, val = result.said.splitlines(), len(result.files("val"))
    assert said[1:5] == [
        "2 classes: cat (16), dog (16); from name:1",
        "2 owners: berlin (16), paris (16); from the column 'ward'",
        "16 groups from folder3",
        f"split from the column 'use': train ({16 - val}), val ({val}), test (16); "
        "val is part of the 16 given for training",
    ]
    assert result.paths("unused tables") == ["visits.csv"]


def test_a_role_that_is_not_named_stays_and_an_empty_one_is_gone() -> None:
    photos("data/{s}/{o}/{c}/patient{c}{p}/{i}.png", i=range(2))
    pets, cities = _with("--role class=folder3"), _with("--role class=folder2")
    assert (pets.images.classes, set(pets.images.clients)) == (PETS, set(CITIES))
    assert (cities.images.classes, cities.images.clients) == (CITIES, ())
    assert {(len(set(own.images.groups)), own.images.parts.count("test")) for own in (pets, cities)} == {(12, 48)}
    result = _with("--role owner= --role split= --role group=")
    assert not (result.images.clients or result.images.parts or result.images.groups)
    assert result.has_simulated_owners and "no split is given" in result.said and "no groups" in result.said


def test_words_are_listed_although_they_only_repeat_numbered_folders() -> None:
    for number, pet in enumerate(PETS):
        photos(f"data/{number}/{pet}-{{p}}{{i}}.png")
    assert roles_shown(found("data").said) == {"folder1": "class", "name:1": "class"}


def test_letters_before_a_number_are_offered_as_the_classes() -> None:
    photos("data/Dataset/{c}10{p}{i}-{i}r.jpg", c=["P", "NP"])
    assert [answer.images.classes for answer in answers()] == [("NP", "P")] * 2


def test_tables_with_labels_beside_folders_are_warned_of_and_one_command_takes_them() -> None:
    for kind in ("PHOTO", "SCAN"):  # both kinds have the same names
        paths = [f"{kind}{n // 10}/{n // 2:04}_{'lr'[n % 2]}" for n in range(40)]
        photos(f"data/{kind}/{{path}}.jpg", (8, 8), path=paths)
        table(
            f"data/{kind}.csv", "Name,Swelling,Stage", *(f"{p[-6:]},{n // 2 % 2},{n % 3}" for n, p in enumerate(paths))
        )
    assert found("data").following("other classes").images.classes == ("0", "1")
    result = _with("--role class=Swelling --role group=name:1")
    assert (result.images.class_counts().tolist(), len(set(result.images.groups))) == ([40, 40], 20)
    assert result.has_simulated_owners and roles_shown(result.said) == {"name:1": "group", "Swelling": "class"}


def test_fields_can_be_joined_and_a_group_can_have_several() -> None:
    photos("data/{c}/{k}/{p}_{i}.png", k=["sick", "well"], i=range(2))
    result = _with("--role class=folder1+folder2 --role group=folder1+name:1")
    assert (result.images.classes[0], len(result.images.classes), len(set(result.images.groups))) == ("cat sick", 4, 12)
    assert len(set(_with("--role class=folder1 --role group=name:1 --role group=name:2").images.groups)) == 1
    assert len(set(_with("--role class=folder1 --role group=name:1+name:2").images.groups)) == 12
    table("data/signs.csv", "file,a,b,c", "cat/{k}/{p}_0.png,1,0,1", "dog/{k}/{p}_0.png,1,1,0", k=["sick", "well"])
    assert _with("--role class=a+b").images.classes == ("a", "b")


def test_a_column_means_the_table_of_the_classes_and_can_name_another() -> None:
    photos("data/{p}{i}.png")
    table("data/a.csv", "file,grade,ward", "{p}{i}.png,a{i},north{p}", i=range(2))
    table("data/b.csv", "file,grade,ward", "{p}{i}.png,b{i},south{p}", i=range(3))
    result = _with("--role class=b.csv:grade --role owner=ward")
    assert (result.images.classes, result.images.clients[0]) == (("b0", "b1", "b2"), "south1")
    assert "in b.csv (write b.csv:grade)" in result.said
    images = _with("--role class=b.csv:grade --role owner=a.csv:ward").images
    assert (images.classes, images.clients) == (("b0", "b1"), tuple(f"north{path.name[0]}" for path in images.paths))


def test_giving_up_a_split_reads_no_further_table_or_folder() -> None:
    photos("data/{s}/{c}/{s}{c}{i}.png", s=["train", "test", "drafts"])
    assert len(_with("--role split= --layout '{split}/{class}/*'").images) == 20
    for name, part in (("train", "train"), ("test", "test"), ("dummy", "drafts")):
        table(f"data/{name}.csv", "file,label", f"{part}{{c}}{{i}}.png,{{c}}")
    images = _with("--role class=label --role split=", "data/{split}.csv").images
    assert (len(images), images.parts) == (20, ())


@pytest.mark.parametrize("role", ["owner=folder1", "owner=name:2", "split=name:2"])
def test_a_row_whose_path_lacks_a_chosen_field_is_left_out(role: str) -> None:
    photos("data/{o}/{o}_{s}_{p}.png")
    photos("data/stray.png")
    rows = ("{o}/{o}_{s}_{a}.png,cat", "{o}/{o}_{s}_{b}.png,dog", "stray.png,cat")
    table("data/labels.csv", "file,label", *rows, a=[1, 2, 3], b=[4, 5, 6])
    result = _with(f"--role {role}")
    assert len(result.images) == 24 and result.paths(f"no {role[:5]}") == ["stray.png"]


def test_classes_from_the_paths_keep_the_owners_and_the_split_of_a_table() -> None:
    photos("data/{c}/{c}{o}{s}{i}.png")
    table("data/meta.csv", "file,label,hospital,split", "{c}{o}{s}{i}.png,x{i},{o},{s}")
    result = _with("--role class=folder1")
    assert (result.images.classes, tuple(result.owners.clients), len(result.files("test"))) == (PETS, CITIES, 20)


def test_a_layout_of_the_user_is_never_widened() -> None:
    photos("data/{o}/{c}/{i}_{k}.png", k=["left", "right"])
    result = _with("--layout '{owner}/{class}/*_left.png' --role class=folder2")
    assert (len(result.images), tuple(result.owners.clients)) == (20, CITIES)


def test_groups_that_tie_nothing_are_named_and_two_columns_can_give_groups() -> None:
    photos("data/a_{p}{i}_{p}{i}000.png")
    assert "no neighbours" in _with("--role class=name:2 --role group=neighbours:5").warnings
    table("data/list.txt", "", "a_{p}{i}_{p}{i}000.png x{i} {p} y{p}")
    assert len(set(_with("--role class=column2 --role group=column3 --role group=column4").images.groups)) == 6


def test_a_site_has_clients_only_if_the_user_names_them() -> None:
    photos("data/site_{o}/{c}_{i}.png")
    run_init("data", "--site", "--role", "class=name:1")
    assert not read_images(read_site(Path("site.yaml")).data, Path("cache")).clients
    run_init("data", "--site", "--force", "--role", "class=name:1", "--role", "owner=folder1")
    assert set(read_images(read_site(Path("site.yaml")).data, Path("cache")).clients) == {"site_berlin", "site_paris"}


@pytest.mark.parametrize(
    ("options", "error", "says"),
    [
        ("--role folder1", ConfigError, "needs a role and a field"),
        ("--role patient=folder1", ConfigError, "there is no role 'patient'"),
        ("--role class=", ConfigError, "needs a field"),
        ("--role class=foldr1", ConfigError, "there is no field 'foldr1' .did you mean 'folder1'"),
        ("--role class=folder9", DataError, "no image has the field folder9"),
        ("--role class=name:0", ConfigError, "names no parts"),
        ("--role split=folder1", DataError, "no value such as train and test, but berlin, paris"),
        ("--role group=neighbours:soon", ConfigError, "no count and no duration"),
        ("--role group=neighbours:5min", DataError, "none of the 20 images has a time"),
        ("--role owner=folder2", DataError, "folder2 has the classes"),
        ("--role owner= --column client=x", ConfigError, "the role owner and the column client say the same"),
        ("--choose", ConfigError, "needs a terminal"),
    ],
)
def test_a_wrong_role_is_one_line(options: str, error: type, says: str) -> None:
    photos("data/{o}/{c}/{i}.png")
    with pytest.raises(error, match=says):
        _with(options)
    assert not list(Path().glob("e.*"))


def test_a_terminal_asks_for_each_role(monkeypatch: pytest.MonkeyPatch) -> None:
    photos("data/{c}/{o}/{c}{o}{p}{i}.png", i=range(1, 3))
    monkeypatch.setattr("quorate.cli.choosing.is_terminal", lambda: True)
    done = CliRunner().invoke(init, ["data", "--choose"], input="99\nfoldr\n1\nfolder2\nneighbours:N\n10\n\n")
    assert "in a script: --role class=folder1 --role owner=folder2 --role group=neighbours:10\n" in done.stderr
    assert done.stdout.count("2 classes: cat (24), dog (24)") == 1 and "24 groups from blocks of 10" in done.stdout


def test_python_takes_roles_and_its_hints_name_them() -> None:
    photos("data/{c}10{p}{i}-{i}r.jpg", c=["P", "NP"])
    with pytest.raises(DataError, match=r"roles=\{'class': 'name:1'\} \(NP, P\)"):
        quorate.init("data")
    params = quorate.init("data", roles={"class": "name:1", "owner": None}, html="page.html")["data"]["params"]
    assert params["roles"] == {"class": "name:1"} and "NP" in Path("page.html").read_text()


def test_the_page_lies_beside_the_file_and_shows_what_was_left_out() -> None:
    photos("data/{o}/{c}/{i}.png")
    photos("data/overview.png")
    assert "look at e.preview.html" in found("data").said
    page = Path("e.preview.html").read_text()
    assert all(name in page for name in (*PETS, *CITIES, "overview.png", "folder1", "likeness"))
