"""Makes common mistakes on each surface, executes the advice as it is printed, and sees that the mistake is gone."""

import os
import re
import shlex
import subprocess
import sys
from pathlib import Path

import numpy as np
import pytest
import yaml
from click.testing import CliRunner
from PIL import Image

import quorate
from quorate import QuorateError
from quorate.infra.terminal.host_commands import spelled
from tests.support.api_experiments import TOY
from tests.support.product import quorate as program
from tests.support.sources import ROOT
from tests.support.toys import paint

QUICK = {"model": TOY, "rounds": {"versions": 2}, "evaluate": {"alone": False}}
OF_THE_COPY = re.compile(r"items\.csv|[0-9a-f]{32}\.(?:png|jpeg)|python/[0-9a-f]{16}")
FOR_A_SHELL = re.compile(r"quorate [a-z]| --[a-z]")


@pytest.fixture(autouse=True)
def folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("QUORATE_CACHE", str(tmp_path / "cache"))


def picture(seed: int, channel: int = 0) -> Image.Image:
    pixels = np.random.default_rng(seed).integers(0, 100, (8, 8, 3), dtype=np.uint8)
    pixels[..., channel] += 150
    return Image.fromarray(pixels).resize((32, 32))


def items(seed: int, names=("red", "green"), count: int = 20) -> list:
    return [(picture(1000 * seed + i, i % len(names)), names[i % len(names)]) for i in range(count)]


def save(path: str, seed: int) -> None:
    Path(path).parent.mkdir(parents=True, exist_ok=True)
    picture(seed).save(path)


def misspelt_class() -> str:
    for seed, (owner, name) in enumerate([("a", "tiger"), ("a", "horse"), ("b", "tigers"), ("b", "horse")] * 6):
        save(f"data/{owner}/{name}/{seed}.png", seed)
    return "data"


def old_encoding() -> str:
    for seed in range(12):
        save(f"data/{seed}.png", seed)
    rows = "".join(f"{seed}.png,{('Bär', 'Möwe')[seed % 2]}\n" for seed in range(12))
    Path("data/labels.csv").write_bytes(f"path,label\n{rows}".encode("cp1252"))
    return "data/labels.csv"


def classes_in_names() -> str:
    for seed in range(24):
        save(f"data/{('P', 'NP')[seed % 2]}10{seed}-{seed % 3}r.jpg", seed)
    return "data"


def first_answer(error: QuorateError) -> str:
    """A question's answers are `ANSWER (what it gives) or ...`."""
    return spelled(error.hint).partition(" (")[0]


def arguments(text: str) -> dict:
    return eval(f"dict({text})")


def typed(*words: str):
    return CliRunner().invoke(program, words)


@pytest.mark.parametrize("mistake", [misspelt_class, old_encoding, classes_in_names])
def test_the_first_answer_settles_a_question_of_init_in_the_terminal_and_in_python(mistake):
    source = mistake()
    flags = shlex.split(first_answer(typed("init", source).exception))
    assert typed("init", source, "--to", "own.yaml", *flags).exit_code == 0
    with pytest.raises(QuorateError) as caught:
        quorate.init(source)
    assert not FOR_A_SHELL.search(str(caught.value))
    in_python = quorate.init(source, **arguments(first_answer(caught.value)))["data"]["params"]
    assert in_python.keys() == yaml.safe_load(Path("own.yaml").read_text())["data"]["params"].keys()


@pytest.mark.parametrize(("setting", "place"), [("lr=0.01", "method.params.lr"), ("versions=3", "rounds.versions")])
def test_the_terminal_says_where_a_setting_belongs(setting, place):
    assert typed("init", str(paint(Path("images"))), "--backbone", "small").exit_code == 0
    hint = typed("check", "images.yaml", "--set", setting).exception.hint
    done = typed("check", "images.yaml", *shlex.split(hint[hint.index("--set") :]))
    value = yaml.safe_load(done.stdout)
    for key in place.split("."):
        value = value[key]
    assert str(value) == setting.partition("=")[2]


@pytest.mark.parametrize(
    ("mistake", "method", "key"),
    [({"lr": 0.01}, "fedavg", "lr"), ({"method": "fedprox", "learning_rate": 0.01}, "fedprox", "lr")],
)
def test_train_says_how_to_set_a_learning_rate(mistake, method, key):
    owners = {"north": items(1), "south": items(2)}
    with pytest.raises(QuorateError) as caught:
        quorate.train(owners, verbose=False, **QUICK, **mistake)
    hint = caught.value.hint
    result = quorate.train(owners, verbose=False, **QUICK, **arguments(hint[hint.index("method=") :]))
    used = yaml.safe_load((result.folder / "experiment.yaml").read_text())["method"]
    assert (used["name"], used["params"][key]) == (method, 0.01)


def test_train_says_how_to_join_two_spellings_of_a_class(capsys):
    owners = {"north": items(1, ("red", "green")), "south": items(2, ("reds", "green"))}
    assert len(quorate.train(owners, **QUICK).classes) == 3
    advice = re.search(r"rename=\{.*\}", capsys.readouterr().err)[0]
    assert quorate.train(owners, **QUICK, **arguments(advice)).classes == ("green", "red")
    assert "rename=" not in capsys.readouterr().err


def test_train_says_how_to_name_public_images():
    owners = {"north": items(1), "south": items(2)}
    with pytest.raises(QuorateError) as caught:
        quorate.train(owners, method="fedmd", **QUICK)
    for seed in range(64):
        save(f"FOLDER/{seed}.png", seed)
    advice = re.search(r"public='\w+'", caught.value.hint)[0]
    assert quorate.train(owners, method="fedmd", verbose=False, **QUICK, **arguments(advice)).version == 2


def test_train_ends_with_its_result_and_with_steps_that_python_can_execute(capsys):
    result = quorate.train({"north": items(1), "south": items(2)}, backbone="tiny")
    printed = capsys.readouterr().err
    assert f"{100 * result.accuracy:.1f} %" in printed.partition("Result:")[2] and not FOR_A_SHELL.search(printed)
    for seed, (image, name) in enumerate(items(3)):
        Path("NEW_IMAGES", name).mkdir(parents=True, exist_ok=True)
        image.save(f"NEW_IMAGES/{name}/{seed}.png")
    steps = re.findall(r"quorate\..*", printed.partition("Next:")[2])
    assert len(steps) >= 3 and all(eval(step) for step in steps)
    assert Path("python-model").is_dir()


def with_copies() -> dict:
    north = items(1)
    south = [*items(2), (north[0][0], "green")]
    return {"north": {"train": north, "test": north[:6]}, "south": {"train": south, "test": items(3, count=6)}}


def with_divided_groups() -> dict:
    rows = [{"image": image, "label": name} for image, name in items(1)]
    return {"north": [row | {"group": i // 4, "split": "train" if i % 5 else "test"} for i, row in enumerate(rows)]}


def with_shared_captions() -> dict:
    rows = [
        {"image": image, "caption": f"a {name} thing, number {i}"} for i, (image, name) in enumerate(items(1, count=50))
    ]
    return {"north": {"train": rows[:40], "test": rows[40:]}, "south": {"train": rows[10:], "test": rows[:10]}}


@pytest.mark.parametrize(
    ("owners", "more", "named"),
    [
        (with_copies, {}, "item 20 of owner 'south' (train)"),
        (
            lambda: {"north": items(1), "south": items(2)},
            {"test": items(1)[3:9] + items(3)},
            " of `test`",
        ),
        (with_divided_groups, {}, " of owner 'north'"),
        (with_shared_captions, {}, " of owner 'south'"),
        (lambda: {"north": items(1), "south": items(2) + items(1)[:1]}, {"epsilon": 3}, "of owner 'north'"),
    ],
)
def test_a_warning_of_train_names_the_item_and_never_the_copy(owners, more, named, capsys):
    result = quorate.train(owners(), **QUICK, **more)
    printed = capsys.readouterr().err
    assert named in printed and not FOR_A_SHELL.search(printed), printed
    later = quorate.load(result.name)
    shown = [printed, later.details.model_dump_json(), later.report().read_text(), later._repr_html_()]
    assert not OF_THE_COPY.findall("".join(shown))


def test_an_error_of_train_does_not_name_the_copy():
    with pytest.raises(QuorateError, match="single class, 'red'") as caught:
        quorate.train({"north": items(1, ["red"])}, **QUICK)
    assert not OF_THE_COPY.search(f"{caught.value} {caught.value!r}")


def on_host(command: str) -> subprocess.CompletedProcess:
    """Type a command on the host of compose.yaml. It has no `quorate`, and its `docker` starts that of this Python."""
    rules = yaml.safe_load((ROOT / "compose.yaml").read_text())["x-messages"]["QUORATE_COMMANDS"]
    docker = f'docker() {{ while [ "$1" != quorate ]; do shift; done; {shlex.quote(sys.executable)} -m "$@"; }}'
    env = os.environ | {"QUORATE_COMMANDS": rules, "QUORATE_KEYS": "keys", "PATH": ""}
    return subprocess.run(
        ["/bin/sh", "-c", f"{docker}; {command}"], env=env, capture_output=True, text=True, check=False
    )


def test_compose_names_the_command_that_makes_missing_keys():
    command = "docker compose exec service quorate keys retire"
    advice = re.search(r"`(.*)`", on_host(command).stderr)[1]
    assert on_host(advice).returncode == 0
    assert any(Path("keys").iterdir()) and advice not in on_host(command).stderr


def test_compose_names_the_command_that_lists_the_runs():
    quorate.train({"north": items(1)}, name="first", verbose=False, **QUICK)
    failed = on_host("docker compose exec service quorate report frist")
    advice = re.search(r"docker compose.* runs(?= lists)", failed.stderr)[0]
    assert "first" in on_host(advice).stdout
    steps = on_host("docker compose exec service quorate report first").stdout.partition("Next:")[2]
    assert on_host(re.search(r"docker compose run .*--html", steps)[0]).returncode == 0
    assert any(Path().rglob("*.html"))


def test_the_help_in_compose_names_the_commands_of_the_host():
    start = "docker compose exec service quorate"
    assert f"{start} demo" in on_host(f"{start} --help").stdout
    assert f"Usage: {start} keys rotate" in on_host(f"{start} keys rotate --help").stdout
