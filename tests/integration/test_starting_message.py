"""The message that a user reads before torch is loaded."""

import subprocess
import sys
from pathlib import Path

import pytest

from quorate import ConfigError
from quorate.api.starting_message import _summary, print_starting


def test_the_starting_message_is_printed_before_torch_is_loaded(tmp_path: Path) -> None:
    (tmp_path / "e.yaml").write_text("method: {name: fedclip}\nmodel: {backbone: tiny}\n")
    code = (
        "import sys, pathlib\nfrom quorate.cli import app, check, run, worker\n"
        "from quorate.api.starting_message import print_starting\n"
        "print_starting(pathlib.Path(sys.argv[1]))\n"
    )
    command = [sys.executable, "-c", f"{code}assert 'torch' not in sys.modules", str(tmp_path / "e.yaml")]
    said = subprocess.run(command, capture_output=True, text=True, check=False)
    assert (said.returncode, said.stderr) == (0, "starting fedclip on tiny ...\n")


@pytest.mark.parametrize("arguments", [["predict", "none", "."], ["export", "none", "--to", "new"], ["audit", "kept"]])
def test_a_command_that_loads_torch_says_first_that_it_starts(arguments: list[str], tmp_path: Path) -> None:
    (tmp_path / "runs/kept").mkdir(parents=True)
    (tmp_path / "runs/kept/journal.jsonl").touch()
    command = [sys.executable, "-m", "quorate.cli.app", *arguments]
    with subprocess.Popen(command, cwd=tmp_path, stderr=subprocess.PIPE, text=True) as process:
        assert process.stderr
        first = process.stderr.readline()
        process.kill()  # it would now load torch
    assert first == "starting ...\n"


def test_a_name_in_the_place_of_a_file_gets_the_file_that_is_meant(tmp_path: Path) -> None:
    (tmp_path / "experiments").mkdir()
    (tmp_path / "experiments/demo.yaml").write_text("{}")
    for given in (tmp_path / "demo", tmp_path / "experiments/dmo.yaml"):
        with pytest.raises(ConfigError, match=r"No such file.*did you mean .*experiments/demo\.yaml\?"):
            print_starting(given)
    with pytest.raises(ConfigError, match=r"Is a directory.*give the path of an experiment's YAML file"):
        print_starting(tmp_path)


@pytest.mark.parametrize(
    ("document", "overrides", "said"),
    [
        ({"method": "fedavg", "model": {"backbone": {"name": "open_clip"}}}, (), " fedavg on open_clip"),
        ({"method": {"name": "fedavg"}}, ("rounds.versions=5",), " fedavg"),
        ({"method": {"name": "fedavg"}}, ("model.backbone.name=open_clip",), ""),
        ({"method": ["odd"], "model": "odd"}, (), ""),
        ({"data": {}}, (), ""),
        ({"method": "fedavg", "model": "mine"}, (), " fedavg on mine"),
        ({"method": "fedavg", "sites": ["clinic", "archive"]}, (), " fedavg with the sites clinic, archive"),
        ({"method": "fedavg", "sites": "clinic"}, (), " fedavg with the sites clinic"),
    ],
)
def test_the_starting_message_names_method_backbone_and_sites_unless_an_override_changes_them(
    document: dict[str, object], overrides: tuple[str, ...], said: str
) -> None:
    assert _summary(document, overrides) == said


def test_a_folder_of_images_gets_its_experiment_or_the_command_that_writes_it(tmp_path: Path) -> None:
    (tmp_path / "images").mkdir()
    command = [sys.executable, "-m", "quorate", "run", "images"]
    said = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, check=False)
    assert said.returncode == 2 and "quorate init writes one" in said.stderr
    (tmp_path / "images.yaml").touch()
    with pytest.raises(ConfigError, match=r"did you mean .*images\.yaml"):
        print_starting(tmp_path / "images")
