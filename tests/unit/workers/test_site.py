"""The site.yaml, and several workers under one site's name: allowed with the same data, refused with other data."""

from pathlib import Path

import pytest

from quorate import ConfigError, DataError, PluginError
from quorate.workers.execution import site as site_module
from quorate.workers.execution.site import Claim, check_site, claimed, read_site
from tests.support.product import Data, FileState
from tests.support.toys import paint


def test_paths_count_from_the_file_and_private_state_lies_beside_it(tmp_path: Path) -> None:
    (tmp_path / "site.yaml").write_text("data: {name: folder, params: {root: images}}\n")
    site = read_site(tmp_path / "site.yaml")
    assert site.data.params["root"] == str(tmp_path / "images")
    assert site.private == tmp_path / "private"


def test_absolute_paths_stay(tmp_path: Path) -> None:
    (tmp_path / "site.yaml").write_text("data: {name: folder, params: {root: /images}}\nprivate: /private\n")
    site = read_site(tmp_path / "site.yaml")
    assert (site.data.params["root"], site.private) == ("/images", Path("/private"))


def test_a_plugin_that_the_site_does_not_list_is_not_loaded(tmp_path: Path) -> None:
    (tmp_path / "site.yaml").write_text("data: {name: 'tests.stack.plugins:Deadly'}\n")
    with pytest.raises(PluginError, match=r"list it under `plugins:`"):
        read_site(tmp_path / "site.yaml")
    (tmp_path / "site.yaml").write_text(
        "data: {name: 'tests.stack.plugins:Deadly'}\nplugins: ['tests.stack.plugins:Deadly']\n"
    )
    assert read_site(tmp_path / "site.yaml").plugins == ("tests.stack.plugins:Deadly",)


@pytest.mark.parametrize(
    ("text", "said"),
    [
        ("", "has no settings"),
        ("- a list", "has no settings"),
        ("private: here", "has no `data`"),
        ("data:", "has no `data`"),
        ("data: folder", "site.yaml: line 1: folder: root: has no value"),
        (
            "data: {name: csv, params: {file: a, columns: {pth: b}}}",
            "csv: columns.pth: Input should be 'path', 'label'",
        ),
        ("data: {name: folder, params: {root: a}}\nkeep_days: yes", "line 2: keep_days: 'yes' is not a whole number"),
        ("data: {name: folder, params: {root: a}}\nkeep_days: true", "line 2: keep_days: true is not a number"),
        ("data: {name: folder, params: {root: images, rot: 1}}", "did you mean 'root'?"),
        ("data: {name: folder, params: {root: images}}\nplugin: []", "did you mean 'plugins'?"),
        ("data: {name: folder, params: {root: images}, partition: {name: by_domian}}", "did you mean 'by_domain'?"),
        ("data: {name: folder, params: {root: im", "is not YAML"),
        ("[" * 100_000, "more than 32 levels deep"),
        ("data: {name: folder, params: {root: a}}\nprivate: a\nprivate: b\n", "key 'private' is there twice"),
        ("data: {name: folder, parms: {root: a}}", "unknown key 'data.parms', did you mean 'params'?"),
        ("data: {name: folder, params: {root: ~no such user/a}}", "home"),
    ],
)
def test_a_mistake_is_one_line(text: str, said: str, tmp_path: Path) -> None:
    (tmp_path / "site.yaml").write_text(text)
    with pytest.raises(ConfigError) as caught:
        read_site(tmp_path / "site.yaml")
    assert said in str(caught.value) and "\n" not in str(caught.value)


@pytest.mark.parametrize(
    ("module", "said"),
    [("raise RuntimeError('half made')", "RuntimeError: half made"), ("def", "SyntaxError"), ("", "no attribute")],
)
def test_a_listed_plugin_that_cannot_be_imported_is_one_line(
    module: str, said: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    name = f"odd_{abs(hash(module))}"
    (tmp_path / f"{name}.py").write_text(module)
    monkeypatch.syspath_prepend(tmp_path)
    (tmp_path / "site.yaml").write_text(f"data: {{name: '{name}:Own'}}\nplugins: ['{name}:Own']\n")
    with pytest.raises(PluginError, match=f"cannot load '{name}:Own'") as caught:
        read_site(tmp_path / "site.yaml")
    assert said in str(caught.value)


def test_bytes_that_are_no_text_are_one_line(tmp_path: Path) -> None:
    (tmp_path / "site.yaml").write_bytes(b"\xff\xfe\x00")
    with pytest.raises(ConfigError, match="is not YAML"):
        read_site(tmp_path / "site.yaml")


@pytest.mark.parametrize(
    ("data", "says"),
    [
        ("{name: csv, params: {file: images.csv}}", "images.csv"),
        ("{name: folder, params: {root: absent}}", "absent"),
        ("{name: folder, params: {root: images}, hold_out: [sketch]}", "'sketch'"),
    ],
)
def test_data_that_cannot_be_read_are_named_before_a_worker_serves_them(data: str, says: str, tmp_path: Path) -> None:
    paint(tmp_path / "images", per_class=2)
    (tmp_path / "images.csv").write_text("path,colour\na.png,red\n")
    (tmp_path / "site.yaml").write_text(f"data: {data}\n")
    with pytest.raises(DataError, match=r"^site clinic: ") as caught:
        check_site(tmp_path / "site.yaml", "clinic", tmp_path / "cache")
    assert says in str(caught.value)
    (tmp_path / "site.yaml").write_text("data: {name: folder, params: {root: images}}\n")
    check_site(tmp_path / "site.yaml", "clinic", tmp_path / "cache")


def data(root: Path) -> Data:
    return Data(params={"root": str(root)})


@pytest.fixture
def images(tmp_path: Path) -> Path:
    return paint(tmp_path / "here", domains=("ward",))


def elsewhere(claim: Claim) -> Claim:
    """The same files on another machine."""
    return Claim.parse(str(claim).replace(claim.host, "elsewhere").replace(claim.config, "0" * 16))


def test_a_copy_of_the_data_is_the_same_also_if_some_files_have_come_or_gone(tmp_path: Path, images: Path) -> None:
    first = Claim.of(data(images))
    copy = elsewhere(Claim.of(data(paint(tmp_path / "copy", domains=("ward",)))))
    assert copy.digests == first.digests and copy.same_data(first)
    for name in ("000.png", "001.png", "002.png"):
        (images / "ward" / "blue" / name).unlink()
    assert Claim.of(data(images)).digests != first.digests
    assert Claim.of(data(images)).same_data(copy)


def test_a_claim_lists_the_files_that_release_0_9_lists(tmp_path: Path, images: Path) -> None:
    before = Claim.of(data(images))
    (images / "linked").symlink_to(paint(tmp_path / "far", domains=("x",)))
    assert Claim.of(data(images)) == before
    (images / ".DS_Store").touch()
    assert Claim.of(data(images)).files == before.files + 1


def test_other_data_are_other_data_whatever_the_files_are_called(tmp_path: Path, images: Path) -> None:
    other = paint(tmp_path / "other", domains=("x", "ward"))  # `ward` has other pixels there
    assert not elsewhere(Claim.of(data(other / "ward"))).same_data(Claim.of(data(images / "ward")))


def test_on_one_machine_with_one_site_yaml_the_data_may_change_altogether(tmp_path: Path, images: Path) -> None:
    first = Claim.of(data(images))
    images.rename(tmp_path / "gone")
    paint(images, domains=("x", "y"))
    assert Claim.of(data(images)).same_data(first)


def test_a_second_worker_with_other_data_is_refused_and_named(
    tmp_path: Path, images: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(site_module, "CLAIM_S", -1.0)  # the first one does live
    other, first, second = (
        paint(tmp_path / "other", domains=("x",)),
        FileState(tmp_path / "s"),
        FileState(tmp_path / "s"),
    )
    with claimed(first, "clinic", data(images)):
        with claimed(second, "clinic", data(images)):  # several workers of one site
            pass
        with (
            pytest.raises(ConfigError, match=r"^\S+ already serves site clinic with other data"),
            claimed(second, "clinic", data(other)),
        ):
            pass
        with claimed(second, "archive", data(other)):
            pass
    with claimed(second, "clinic", data(other)):  # the first one has left
        pass
