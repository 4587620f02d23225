"""The experiments that come with the package."""

import os
from pathlib import Path

import pytest

from quorate import ConfigError
from quorate.api.starting_message import print_starting
from quorate.orchestrator.experiment.defaults import with_defaults
from quorate.orchestrator.experiment.shipped import as_text, shipped, shipped_files
from tests.support.few_shapes import read_example
from tests.support.product import plan, read

FOLDER = Path(__file__).resolve().parents[2] / "experiments"


@pytest.fixture(autouse=True)
def empty_folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)


def test_one_is_found_by_its_name_and_by_its_path_in_the_repository() -> None:
    assert shipped("lora") == shipped("experiments/lora.yaml") == FOLDER / "lora.yaml"
    assert (shipped("pacs"), shipped("experiments/pacs.yaml")) == (FOLDER / "pacs_hub.yaml", FOLDER / "pacs.yaml")
    assert shipped("lora.yaml") is shipped("other/lora.yaml") is shipped("x" * 5000) is None


def test_none_takes_the_place_of_a_file_of_the_user() -> None:
    Path("lora.yaml").touch()
    Path("experiments").mkdir()
    assert shipped("lora") is shipped("experiments/demo.yaml") is None


def test_the_list_explains_each() -> None:
    lines = [line.split(maxsplit=1) for line in as_text().split("\n\n")[0].splitlines()]
    assert [name for name, _explanation in lines] == list(shipped_files())


def test_a_misspelt_name_gets_the_right_one() -> None:
    with pytest.raises(ConfigError, match="did you mean lora, which comes with Quorate"):
        print_starting(Path("loar"))


@pytest.mark.parametrize("name", shipped_files())
def test_with_its_defaults_spelled_out_it_is_still_a_valid_experiment(name: str) -> None:
    document = with_defaults(plan(read_example(name)))
    assert with_defaults(plan(read(document, None, {}))) == document


def test_the_first_line_leaves_an_experiment_in_its_pipe() -> None:
    reading, writing = os.pipe()
    os.write(writing, b"name: piped\n")
    os.close(writing)
    with open(reading, "rb") as pipe:
        print_starting(Path(f"/dev/fd/{reading}"))
        assert pipe.read() == b"name: piped\n"
