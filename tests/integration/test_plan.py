"""From a file to a plan: what a user may get wrong is told in one line that names the key and the way out."""

import os
from pathlib import Path
from typing import Annotated, Any

import numpy as np
import pytest
import torch
import yaml
from pydantic import AfterValidator, BaseModel

from quorate import ConfigError, PluginError
from quorate.data.datasets.shapes import Shapes
from quorate.infra.formats.yaml_files import LARGEST
from quorate.orchestrator.experiment.compatibility import incompatibility
from quorate.orchestrator.experiment.loader import normalised
from quorate.orchestrator.experiment.plan import Plan
from quorate.plugin import Choice, Frozen, Tensors, Traits
from quorate.schemas.experiment import SiteData
from quorate.schemas.validation_errors import parse
from tests.support.capabilities import needs_raw_names
from tests.support.exact_method import Exact
from tests.support.product import Experiment, canonical, plan, read_experiment

FEW = "params: {per_class: 3}"
"""Reading an experiment draws its images."""
MINIMAL = f"name: demo\ndata: {{name: shapes, {FEW}}}\nmethod: {{name: fedclip}}\n"
EIGHT_OWNERS = MINIMAL.replace("shapes", "shapes, partition: {name: iid, params: {clients: 8}}")
HERE = "tests.integration.test_plan"


class Unsummable(Exact):
    """A method whose updates may not be added."""

    traits = Traits(sums=False)

    class Params(Frozen):
        """No parameters."""


class Undiscounted(Exact):
    """A method whose updates may not be weighted by staleness."""

    traits = Traits(discounted=False)

    class Params(Frozen):
        """No parameters."""


class Pooled(Exact):
    """A method that trains on the images of all clients."""

    traits = Traits(pools=True)

    class Params(Frozen):
        """No parameters."""


class Adding(Exact):
    """A method that adds up by itself."""

    traits = Traits(aggregates=False)

    class Params(Frozen):
        """No parameters."""


class Untrained(Exact):
    """A method that only evaluates."""

    traits = Traits(trains=False)

    class Params(Frozen):
        """No parameters."""


class Complex(Exact):
    """A method with a parameter of a type of its own."""

    class Params(BaseModel, arbitrary_types_allowed=True):
        """z: any number."""

        z: Annotated[object, AfterValidator(np.float32)]


class Keep:
    """An aggregator that does not add."""

    needs_sums = False

    class Params(Frozen):
        """No parameters."""

    def __init__(self, params: Params) -> None: ...


class Features:
    """A backbone that makes features and shows no tower."""

    class Params(Frozen):
        """No parameters."""

    def __init__(self, params: Params) -> None: ...


class Nothing:
    """A transform that changes nothing."""

    class Params(Frozen):
        """No parameters."""

    def __init__(self, params: Params) -> None: ...

    def on_client(self, tensors: Tensors, kept: Tensors, generator: torch.Generator) -> tuple[Tensors, Tensors]:
        return tensors, {}


@pytest.fixture
def write(tmp_path: Path) -> Any:
    def write(text: str | bytes) -> Path:
        path = tmp_path / "x.yaml"
        path.write_bytes(text if isinstance(text, bytes) else text.encode())
        return path

    return write


def _refusal(path: Path, *overrides: str) -> str:
    with pytest.raises(ConfigError) as caught:
        plan(read_experiment(path, overrides))
    assert "\n" not in str(caught.value)
    assert caught.value.exit_code == 2
    return str(caught.value)


# --- the file


def test_a_minimal_file_is_an_experiment_with_all_defaults(write: Any) -> None:
    made = plan(read_experiment(write(EIGHT_OWNERS)))
    assert (made.experiment.rounds.quorum, made.experiment.aggregator.name, made.versions) == (6, "mean", 20)


@pytest.mark.parametrize("file", sorted(p.name for p in (Path(__file__).parents[2] / "experiments").glob("*.yaml")))
def test_the_experiments_of_the_project_are_plans(file: str) -> None:
    path = Path(__file__).parents[2] / "experiments" / file
    data = yaml.safe_load(path.read_bytes()).get("data")
    is_drawn = isinstance(data, dict) and data.get("name") == "shapes"
    if is_drawn:
        Shapes.Params.model_validate(data["params"])
    made = plan(read_experiment(path, ["data.params.per_class=3"] * is_drawn))
    assert made.experiment.name == {"pacs_hub": "pacs"}.get(path.stem, path.stem)  # `quorate run pacs`


def test_a_resolved_experiment_reads_as_the_same_experiment(write: Any) -> None:
    asked = read_experiment(Path(__file__).parents[2] / "experiments" / "demo.yaml")
    assert read_experiment(write(yaml.safe_dump(asked.model_dump(mode="json")))) == asked


@pytest.mark.parametrize(
    ("text", "says"),
    [
        (MINIMAL + "quorom: 3\n", "unknown key 'quorom'"),
        (MINIMAL + "lr: 0.01\n", "'method.params.lr'"),
        (MINIMAL + "batch_size: 8\n", "'method.params.batch'"),
        (MINIMAL + "codek: {name: raw}\n", "did you mean 'codec'?"),
        (MINIMAL + "rounds: {quorom: 3}\n", "unknown key 'rounds.quorom', did you mean 'quorum'?"),
        (MINIMAL + "codec: {nam: raw}\n", "unknown key 'codec.nam', did you mean 'name'?"),
        (MINIMAL + "transforms: [{name: clip, parms: {}}]\n", "did you mean 'params'?"),
        (MINIMAL + "model: {backbone: {name: tiny, parms: {}}}\n", "did you mean 'params'?"),
        (MINIMAL + "simulate: {latency: {name: none, parms: {}}}\n", "did you mean 'params'?"),
        (MINIMAL.replace("name: shapes", "name: shapes, holdout: [a]"), "did you mean 'hold_out'?"),
        (MINIMAL + "seed: soon\n", "x.yaml: line 4: seed: 'soon' is not a whole number"),
        (MINIMAL + "seed: -1\n", "seed: "),
        (MINIMAL.replace("{name: fedclip}", "[fedclip]"), "line 3: method: ['fedclip'] is not a mapping"),
        (MINIMAL + "rounds: [1, 2]\n", "rounds: "),
        (MINIMAL + "rounds: {staleness: cubic}\n", "rounds.staleness: no staleness 'cubic' (there are: constant"),
        (MINIMAL + "rounds: {staleness: {name: polinomial}}\n", "did you mean 'polynomial'?"),
        (MINIMAL + "rounds: {staleness: {name: hinge, parms: {}}}\n", "did you mean 'params'?"),
        (
            MINIMAL + "rounds: {staleness: {name: hinge, params: {c: 1}}}\n",
            "rounds.staleness.hinge.params.c'; known: a",
        ),
        (
            MINIMAL + "rounds: {staleness: {name: sqrt, params: {a: 1}}}\n",
            "unknown key 'rounds.staleness.sqrt.params.a'",
        ),
        (MINIMAL + "rounds: {staleness: {name: polynomial, params: {a: 0}}}\n", "greater than 0"),
        (
            MINIMAL + "rounds: {staleness: {name: polynomial, params: {a: .nan}}}\n",
            "rounds.staleness.polynomial.params.a",
        ),
        (MINIMAL + "rounds: {staleness: {name: hinge, params: {b: -1}}}\n", "greater than or equal to 0"),
        (MINIMAL + "rounds: {staleness: {name: hinge, params: {a: .inf}}}\n", "rounds.staleness.hinge.params.a"),
        (MINIMAL + "rounds: {staleness: [hinge]}\n", "rounds.staleness: "),
        (MINIMAL + "rounds: {staleness: {params: {}}}\n", "rounds.staleness: "),
        (MINIMAL + "rounds: {deadline_s: .inf}\n", "rounds.deadline_s: "),
        (MINIMAL + "rounds: {server_lr: .nan}\n", "rounds.server_lr: "),
        (MINIMAL + "simulate: {dropout: 1}\n", "simulate.dropout: "),
        (MINIMAL.replace("demo", "../up"), "name: "),
        (MINIMAL + "1: 2\n", "unknown key '1'"),
        ("name: demo\ndata: {name: shapes}\n", "method: "),
        ("name: demo\nmethod: {name: fedclip}\n", "give either `data`"),
        (MINIMAL + "sites: [clinic]\n", "give either `data`"),
        (MINIMAL + "model: {prompts: [a picture]}\n", "needs a {}"),
        (MINIMAL + "model: {prompts: []}\n", "needs a {}"),
        (MINIMAL + "model: {classes: []}\n", "model: name at least two classes"),
        (MINIMAL + "model: {classes: [ant]}\n", "model: name at least two classes"),
        (MINIMAL + "model: {classes: [ant, bee, ant]}\n", "each once"),
        (MINIMAL + "model: {classes: [ant, bee, 'Ant ']}\n", "'Ant' and 'ant' differ in case only"),
        (MINIMAL + 'model: {classes: [café, bee, "cafe\\u0301"]}\n', "each once"),  # composed, or not
        (MINIMAL + 'model: {classes: [ant, bee, "an\\u200bt"]}\n', "each once"),  # no width
        (MINIMAL + "model: {classes: [ant, '']}\n", "model.classes.1: "),
        (MINIMAL + 'model: {classes: [ant, "a\\e[31m"]}\n', "model.classes.1: "),
        (MINIMAL + "model:\n  classes: [cat, null]\n", "line 5: model.classes.1: has no value"),
        (MINIMAL.replace("demo", "my run"), "line 1: name: 'my run' is not a name of letters, digits,"),
        (MINIMAL + "seed:\u00a01\n", "(line 4 has a no-break space, as from a web page: type it again)"),
        (MINIMAL + "rounds: {versions: yes}\n", "line 4: rounds.versions: 'yes' is not a whole number"),
        (MINIMAL + "rounds: {versions: true}\n", "line 4: rounds.versions: true is not a number"),
        (MINIMAL + "rounds: {versions: 1.000}\n", "rounds.versions: 1.000 may mean 1 or 1000: write one of these"),
        (MINIMAL + "rounds: {grace_s: 1:30}\n", "rounds.grace_s: '1:30' is not a number"),
        (MINIMAL + "rounds: {grace_s: 0,5}\n", "0,5 has a decimal comma; write 0.5 (line 4)"),
        (MINIMAL + "rounds:\n  grace_s: 0,5\n", "line 5: rounds.grace_s: '0,5' is not a number; write 0.5"),
        (MINIMAL.replace("fedclip", "fedclip, params: {lr: true}"), "line 3: fedclip: lr: true is not a number"),
        (
            MINIMAL.replace("fedclip", "fedclip, params: {lr: '0,1'}"),
            "line 3: fedclip: lr: '0,1' is not a number; write 0.1",
        ),
        ("name: demo\nmethod: {name: fedclip}\nsites: []\n", "name at least one site"),
        ("name: demo\nmethod: {name: fedclip}\nsites: [a, b, a]\n", "each once"),
        (MINIMAL + "evaluate: {personal: true, final: false}\n", "set `final: true`"),
        ("", "has no settings"),
        ("- a\n- b\n", "has no settings"),
        ("just text", "has no settings"),
        (MINIMAL[:-2], "is not YAML"),  # truncated
        ("name: [1, 2\n", "is not YAML"),
        ("name: 'demo\n", "is not YAML"),
        ("a: &a [*b]\n", "*b points elsewhere; write it out (line 1)"),
        (MINIMAL + "name: twice\n", "key 'name' is there twice (line 4)"),
        (MINIMAL + "rounds: {quorum: 3, 'quorum': 4}\n", "key 'quorum' is there twice (line 4)"),
        (MINIMAL + "? [a]\n: 1\n", "is not YAML"),
        ("!!python/object/apply:os.system [true]\n", "tag"),
        ("when: 2001-13-45\n", "unknown key 'when'"),
        ("number: " + "9" * 5000 + "\n", "a number of 5000 characters"),
        ("[" * 500, "more than 32 levels deep"),
        (b"\x00\x01\x02\x89PNG\r\n", "is not YAML"),
        (b"name: \xff\xfe\n", "is not YAML"),
    ],
)
def test_what_is_wrong_with_a_file_is_said_in_one_line(write: Any, text: str | bytes, says: str) -> None:
    path = write(text)
    assert says in (told := _refusal(path)), told
    assert str(path) in told


def test_a_file_that_is_no_page_of_text_is_not_read(write: Any) -> None:
    assert "larger than" in _refusal(write(MINIMAL + "#" * LARGEST))
    assert "larger than" not in str(read_experiment(write((MINIMAL + "#" * LARGEST)[:LARGEST])))


def test_a_file_that_is_not_there_or_is_a_folder_is_named(tmp_path: Path) -> None:
    assert f"cannot read {tmp_path / 'no.yaml'}: No such file" in _refusal(tmp_path / "no.yaml")
    assert f"cannot read {tmp_path}: Is a directory" in _refusal(tmp_path)


def test_aliases_that_would_grow_to_a_billion_are_refused_quickly(write: Any) -> None:
    lines = ["a: &a [x, x, x, x, x, x, x, x, x]"]
    lines += [f"{b}: &{b} [{', '.join([f'*{a}'] * 9)}]" for a, b in zip("abcdefgh", "bcdefghi", strict=True)]
    assert "points elsewhere" in _refusal(write(MINIMAL + "\n".join(lines)))


# --- numbers that cannot be


@pytest.mark.parametrize(
    ("rounds", "says"),
    [
        ("{in_flight: 4, quorum: 5, floor: 1}", "quorum 5 can never be reached with in_flight 4"),
        ("{in_flight: 4, quorum: 2, floor: 3}", "floor 3 must not be above quorum 2"),
        ("{quorum: 0}", "rounds.quorum: "),
        ("{in_flight: 0}", "rounds.in_flight: "),
        ("{floor: 0}", "rounds.floor: "),
        ("{versions: -1}", "rounds.versions: "),
        ("{grace_s: -0.1}", "rounds.grace_s: "),
        ("{deadline_s: 0}", "rounds.deadline_s: "),
        ("{server_lr: 0}", "rounds.server_lr: "),
        ("{max_staleness: -1}", "rounds.max_staleness: "),
        ("{retries: -1}", "rounds.retries: "),
        ("{retries: 1000001}", "rounds.retries: "),
        ("{versions: 100000000}", "rounds.versions: "),  # the key of a version has eight digits
        ("{versions: 1.5}", "rounds.versions: "),
        ("{in_flight: 1000001}", "rounds.in_flight: "),
        ("{max_staleness: 1000001}", "rounds.max_staleness: "),
        ("{max_norm: 0}", "rounds.max_norm: "),
        ("{max_norm: .inf}", "rounds.max_norm: "),
        ("{deadline_s: 1e400}", "rounds.deadline_s: "),
        ("{deadline_s: 1.0e+400}", "rounds.deadline_s: "),
        ("{deadline_s: 31536001}", "rounds.deadline_s: "),
        ("{grace_s: .nan}", "rounds.grace_s: "),
    ],
)
def test_impossible_numbers_are_refused(write: Any, rounds: str, says: str) -> None:
    assert says in _refusal(write(EIGHT_OWNERS + f"rounds: {rounds}\n"))


@pytest.mark.parametrize(
    ("text", "says"),
    [
        ("start_s: 0\n", "start_s: "),
        ("start_s: -.inf\n", "start_s: "),
        ("evaluate: {every: -1}\n", "evaluate.every: "),
        ("simulate: {dropout: -0.1}\n", "simulate.dropout: "),
        ("simulate: {dropout: .nan}\n", "simulate.dropout: "),
        ("simulate: {time_scale: -1}\n", "simulate.time_scale: "),
        ("simulate: {latency: {name: lognormal, params: {sigma: -1}}}\n", "lognormal: sigma: "),
        ("data: {name: shapes, partition: {name: dirichlet, params: {clients: 4, alpha: 0}}}\n", "dirichlet: alpha: "),
        ("data: {name: shapes, partition: {name: dirichlet, params: {clients: 4, alpha: -1}}}\n", "dirichlet: alpha: "),
        ("data: {name: shapes, partition: {name: dirichlet, params: {clients: 0}}}\n", "dirichlet: clients: "),
        (
            "data: {name: shapes, partition: {name: by_domain, params: {clients_per_domain: 0}}}\n",
            "clients_per_domain: ",
        ),
        ("data: {name: shapes, params: {per_class: 1.0e+400}}\n", "shapes: per_class: "),
        ("transforms: [{name: clip, params: {norm: 0}}]\n", "clip: norm: "),
        ("method: {name: fedclip, params: {lr: .nan}}\n", "fedclip: lr: "),
    ],
)
def test_impossible_numbers_elsewhere_are_refused(write: Any, text: str, says: str) -> None:
    key = text.partition(":")[0]
    base = "\n".join(line for line in MINIMAL.splitlines() if not line.startswith(f"{key}:")) + "\n"
    text = text.replace("shapes, partition", f"shapes, {FEW}, partition")
    assert says in (told := _refusal(write(base + text))), told


# --- --set


def test_set_replaces_a_value_and_makes_the_way_to_it(write: Any) -> None:
    asked = read_experiment(
        write(EIGHT_OWNERS + "seed: 1\n"),
        ["seed=7", "rounds.quorum=5", "model.backbone={name: tiny}", "method.params.preset=paper", "name=other"],
    )
    assert (asked.seed, asked.rounds.quorum, asked.name) == (7, 5, "other")
    assert asked.method == Choice(name="fedclip", params={"preset": "paper"})


def test_the_last_set_wins_and_its_value_may_hold_an_equals_sign(write: Any) -> None:
    asked = read_experiment(write(MINIMAL), ["seed=1", "seed=2", 'model.prompts=["a = {}"]'])
    assert (asked.seed, asked.model.prompts) == (2, ("a = {}",))


@pytest.mark.parametrize(
    ("override", "says"),
    [
        ("seed", "write --set path=value"),
        ("=3", "write --set path=value"),
        ("", "write --set path=value"),
        ("sede=3", "did you mean 'seed'?"),
        ("rounds.quorom=3", "did you mean 'quorum'?"),
        ("seed.deep=3", "seed has no keys"),
        ("transforms.0.name=clip", "transforms has no keys"),
        ("seed=[1", "is not YAML"),
        ("seed=2001-13-45", "--set seed: seed: '2001-13-45' is not a whole number"),
        ("seed=" + "[" * 500, "more than 32 levels deep"),
        ("seed=*a", "points elsewhere"),
        ("method.params={lr: 1, lr: 2}", "key 'lr' is there twice"),
        ("a." * 40 + "a=1", "more than 32 levels deep"),
        ("seed=", "seed: "),
        ("rounds={in_flight: 8, quorum: 99}", "rounds: quorum 99 can never be reached"),
        ("data=null", "give either `data`"),
    ],
)
def test_a_wrong_set_is_refused(write: Any, override: str, says: str) -> None:
    assert says in (told := _refusal(write(MINIMAL + "seed: 1\ntransforms: []\n"), override)), told


# --- what people mean


@pytest.mark.parametrize(
    ("text", "same"),
    [
        ("method: fedclip", "method: {name: fedclip}"),
        ("method: {name: fedclip, params: {lr: 1e-3}}", "method: {name: fedclip, params: {lr: 0.001}}"),
        ("method: {name: fedclip, params: {epochs: 010}}", "method: {name: fedclip, params: {epochs: 10}}"),
        ("method: {name: fedclip, params: {lr: '1e-3'}}", "method: {name: fedclip, params: {lr: 0.001}}"),
        ("data: icons", "data: {name: icons}"),
        ("data: {name: shapes, hold_out: flat}", "data: {name: shapes, hold_out: [flat]}"),
        ("data: {name: shapes, hold_out: 2024}", "data: {name: shapes, hold_out: ['2024']}"),
        ("data: {name: shapes, partition: by_domain}", "data: {name: shapes, partition: {name: by_domain}}"),
        ("model: tiny", "model: {backbone: {name: tiny}}"),
        ("model: {prompts: 'a {}'}", "model: {prompts: ['a {}']}"),
        ("model: {classes: [yes, no, 007, 1.10, true]}", "model: {classes: ['yes', 'no', '007', '1.10', 'true']}"),
        ("name: 42", "name: '42'"),
        ("name: 1.10", "name: '1.10'"),
        ("seed: 0123", "seed: 123"),
        ("rounds:", "rounds: {}"),
        ("data: {name: folder, params: {root: 2024, classes: {00: cat, no: 1}}}",
         "data: {name: folder, params: {root: '2024', classes: {'00': cat, 'no': '1'}}}"),
        ("evaluate: {final: no}", "evaluate: {final: false}"),
    ],
)  # fmt: skip
def test_what_people_write_is_what_they_mean(write: Any, text: str, same: str) -> None:
    key = text.partition(":")[0]
    base = "\n".join(line for line in MINIMAL.splitlines() if not line.startswith(f"{key}:")) + "\n"
    one, other = (read_experiment(write(base + own.replace("shapes,", f"shapes, {FEW},"))) for own in (text, same))
    assert canonical(one) == canonical(other)


def test_set_takes_a_name_as_it_is_typed(write: Any) -> None:
    overrides = ["method.params.lr=1e-3", "data=folder", "data.params.root=/Set #2", "data.hold_out=#1"]
    asked = read_experiment(write(MINIMAL.replace("{name: fedclip}", "fedclip")), overrides)
    assert (asked.method.name, asked.method.params["lr"]) == ("fedclip", 0.001)
    assert asked.data is not None and asked.data.params == {"root": "/Set #2"} and asked.data.hold_out == ("#1",)


def test_the_experiment_of_an_earlier_run_is_still_the_same(write: Any) -> None:
    # As commit 2845863 has stored it: parameters as they were typed, numbers with an exponent as text.
    method = {"name": "fedclip", "params": {"lr": "1e-3", "batch": 8.0}}
    data = {"name": "shapes", "params": {"per_class": 3}}
    stored = Experiment.from_stored({"name": "demo", "data": data, "method": method})
    now = read_experiment(write(MINIMAL.replace("fedclip", "fedclip, params: {lr: 1e-3, batch: 8}")))
    assert canonical(stored) != canonical(normalised(stored)) == canonical(normalised(now.continuing(stored)))


def test_a_plugin_with_parameters_that_json_lacks_keeps_them_as_they_are(write: Any) -> None:
    asked = read_experiment(write(MINIMAL), [f"method={{name: '{HERE}:Complex', params: {{z: 1e0}}}}"])
    assert asked.method.params == {"z": 1.0}


# --- paths


def test_relative_paths_count_from_the_file(write: Any, tmp_path: Path) -> None:
    text = "name: demo\ndata: {name: folder, params: {root: ../photos}}\nmethod: {name: fedclip}\n"
    asked = read_experiment(write(text))
    assert asked.data is not None
    assert asked.data.params["root"] == str(tmp_path / "../photos")
    assert read_experiment(write(text), ["data.params.root=/srv/photos"]).data.params["root"] == "/srv/photos"  # type: ignore[union-attr]


@needs_raw_names
def test_a_folder_whose_name_is_no_text_is_refused_in_one_line(tmp_path: Path) -> None:
    folder = tmp_path / os.fsdecode(b"K\xf6ln")
    folder.mkdir()
    text = "name: demo\ndata: {name: folder, params: {root: photos}}\nmethod: {name: fedclip}\n"
    (folder / "e.yaml").write_text(text, encoding="utf-8")
    with pytest.raises(PluginError, match=r"root: .*K\\udcf6ln/photos is not valid UTF-8.*rename the folder"):
        read_experiment(folder / "e.yaml")


@pytest.mark.parametrize(
    "override",
    [
        "data.params.root=photos",
        "data.params={root: photos}",
        "data={name: folder, params: {root: photos}}",
    ],
)
def test_relative_paths_of_the_command_line_count_from_where_it_is_said(
    write: Any, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, override: str
) -> None:
    (tmp_path / "elsewhere").mkdir()
    monkeypatch.chdir(tmp_path / "elsewhere")
    clip = "model: {backbone: {name: open_clip, params: {model: ViT-B-32, pretrained: openai, weights: w.pt}}}\n"
    file = write(f"name: demo\ndata: {{name: folder, params: {{root: in-file}}}}\nmethod: {{name: fedclip}}\n{clip}")
    asked = read_experiment(file, [override, "model.backbone.params.quick_gelu=true"])
    assert asked.data is not None
    assert asked.data.params["root"] == str(tmp_path / "elsewhere" / "photos")
    assert asked.model.backbone.params["weights"] == str(tmp_path / "w.pt")  # of the file still
    asked = read_experiment(file, ["model.backbone.params.weights=own.pt", "data.split=permutation"])
    assert asked.data is not None and asked.data.params["root"] == str(tmp_path / "in-file")
    assert asked.model.backbone.params["weights"] == str(tmp_path / "elsewhere" / "own.pt")


def test_a_path_from_home_is_the_users(write: Any, monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    monkeypatch.setenv("HOME", str(tmp_path / "home"))
    asked = read_experiment(write(MINIMAL), ["data={name: folder, params: {root: ~/photos}}"])
    assert asked.data is not None and asked.data.params["root"] == str(tmp_path / "home" / "photos")


# --- plugins


@pytest.mark.parametrize(
    ("override", "says"),
    [
        ("method.name=fedclap", "no methods plugin 'fedclap' (did you mean 'fedclip'?)"),
        ("method.name=_clip", "no methods plugin"),
        ("method.name=../plan", "no methods plugin"),
        ("codec.name=zip", "there are: cvlc, fp16, int8, raw"),
        ("aggregator.name=main", "did you mean 'mean'?"),
        ("selector.name=unifrom", "did you mean 'uniform'?"),
        ("data.name=shape", "did you mean 'shapes'?"),
        ("data.partition={name: by_domian}", "did you mean 'by_domain'?"),
        ("model.backbone.name=tinny", "did you mean 'tiny'?"),
        ("model=ViT-B-32", "a published CLIP is model: {backbone: "),
        ("simulate.latency.name=log_normal", "did you mean 'lognormal'?"),
        ("transforms=[{name: clib}]", "did you mean 'clip'?"),
        ("method.params={presett: paper}", "fedclip: unknown key 'presett', did you mean 'preset'?"),
        ("method.params={preset: best}", "fedclip: preset: "),
        ("codec={name: raw, params: {bits: 8}}", "raw: unknown key 'bits'"),
        ("data.params={per_class: none}", "shapes: per_class: "),
        ("simulate.latency={name: lognormal, params: {sigma: 99}}", "lognormal: sigma: "),
        ("transforms=[{name: clip}]", "clip: norm: "),
        ("method.name=no.such.module:Class", "cannot load 'no.such.module:Class'"),
        (f"method.name={HERE}:Missing", f"cannot load '{HERE}:Missing'"),
        (f"method.name={HERE}:HERE", "is not a plugin"),
        ("method.name=':'", "cannot load ':'"),
        (f"method={{name: '{HERE}:Exact', params: {{a: 1}}}}", "unknown key 'a'"),
    ],
)
def test_an_unknown_plugin_or_parameter_is_refused_with_the_nearest_one(write: Any, override: str, says: str) -> None:
    with pytest.raises(PluginError) as caught:
        plan(read_experiment(write(MINIMAL), [override]))
    assert says in str(caught.value), caught.value


def test_every_part_of_a_plan_may_be_named_by_its_module(write: Any) -> None:
    made = plan(read_experiment(write(MINIMAL), [f"method.name={HERE}:Exact", f"aggregator.name={HERE}:Keep"]))
    assert type(made.method).__name__ == "Exact" and type(made.aggregator).__name__ == "Keep"


# --- what does not go together


def _plan(write: Any, method: str, *overrides: str) -> Plan:
    return plan(read_experiment(write(MINIMAL), [f"method.name={HERE}:{method}", *overrides]))


@pytest.mark.parametrize(
    ("method", "override", "says"),
    [
        ("Exact", "codec.name=fp16", "codec fp16 changes them; use codec: raw"),
        ("Exact", "transforms=[{name: clip, params: {norm: 1}}]", "transforms change them; leave out transforms"),
        ("Exact", f"transforms=[{{name: '{HERE}:Nothing'}}]", "transforms change them; leave out transforms"),
        ("Unsummable", "aggregator.name=mean", "must not be added, but aggregator mean adds them"),
        ("Undiscounted", "rounds.staleness=sqrt", "use rounds.staleness: constant or rounds.max_staleness: 0"),
        ("Adding", f"aggregator.name={HERE}:Keep", "leave out aggregator, rounds.apply and rounds.server_lr"),
        ("Adding", "rounds.apply=mix", "leave out aggregator, rounds.apply and rounds.server_lr"),
        ("Adding", "rounds.server_lr=0.5", "leave out aggregator, rounds.apply and rounds.server_lr"),
    ],
)
def test_parts_that_would_give_a_wrong_result_are_refused(write: Any, method: str, override: str, says: str) -> None:
    with pytest.raises(ConfigError) as caught:
        _plan(write, method, override)
    assert says in str(caught.value)
    assert f"{HERE}:{method}" in str(caught.value)


def test_fedasync_moves_no_further_than_to_what_a_client_has_trained(write: Any) -> None:
    with pytest.raises(ConfigError, match=r"use rounds\.server_lr: 1 or less"):
        plan(read_experiment(write(MINIMAL), ["rounds={apply: mix, server_lr: 1.5}"]))
    plan(read_experiment(write(MINIMAL), ["rounds={apply: mix, server_lr: 1}"]))


@pytest.mark.parametrize(
    ("method", "override"),
    [
        ("Exact", "codec.name=raw"),
        ("Unsummable", f"aggregator.name={HERE}:Keep"),
        ("Undiscounted", "rounds.max_staleness=0"),
        ("Undiscounted", "rounds.staleness=constant"),
        ("Adding", "rounds.max_staleness=3"),
        ("Pooled", "rounds={in_flight: 1, quorum: 1, floor: 1}"),
    ],
)
def test_the_way_out_that_is_named_is_one(write: Any, method: str, override: str) -> None:
    assert incompatibility(_plan(write, method, override)) is None


@pytest.mark.parametrize("simulate", ["{latency: {name: lognormal}}", "{dropout: 0.1}", "{presence: {name: sessions}}"])
def test_clients_of_one_task_cannot_be_slow_or_away_alone(write: Any, simulate: str) -> None:
    shared = "rounds={clients_per_task: 2}"
    assert "use rounds.clients_per_task: 1" in _refusal(write(MINIMAL), shared, f"simulate={simulate}")
    for overrides in ([shared, "simulate={time_scale: 0}"], [f"simulate={simulate}"]):
        assert incompatibility(plan(read_experiment(write(MINIMAL), overrides))) is None


def test_a_method_that_pools_is_refused_where_the_images_lie_at_sites(write: Any) -> None:
    alone = "rounds={in_flight: 1, quorum: 1, floor: 1}"
    with pytest.raises(ConfigError, match="but sites keep theirs; use it with `data`, in simulations only"):
        _plan(write, "Pooled", alone, "data=null", "sites=[north, south]")


def test_an_honest_method_goes_with_everything(write: Any) -> None:
    overrides = ["codec.name=fp16", "transforms=[{name: clip, params: {norm: 1}}]", "rounds.max_staleness=3"]
    assert incompatibility(plan(read_experiment(write(MINIMAL), overrides))) is None


@pytest.mark.parametrize("adapter", ["lora", "tower"])
def test_who_goes_on_with_merged_models_on_features_takes_no_adapter_on_images(write: Any, adapter: str) -> None:
    def made(name: str) -> Plan:
        overrides = ["method.name=perada", f"method.params.adapter={name}", "public.name=shapes"]
        return plan(read_experiment(write(MINIMAL), overrides))

    with pytest.raises(ConfigError, match="perada refines merged models on features") as caught:
        made(adapter)
    assert "\n" not in str(caught.value)
    assert incompatibility(made("gate")) is None


@pytest.mark.parametrize("adapter", ["lora", "tower", "{name: lora, params: {rank: 2}}"])
def test_who_trains_inside_the_image_tower_wants_one_in_full_precision(write: Any, adapter: str) -> None:
    file, inside = write(MINIMAL), ["method.name=fedavg", f"method.params.adapter={adapter}"]
    clip = "model.backbone={{name: open_clip, params: {{model: ViT-B-32, pretrained: openai, precision: {}}}}}"
    for precision in ("bf16", "fp16"):
        assert "set model.backbone.params.precision: fp32" in _refusal(file, *inside, clip.format(precision))
        assert incompatibility(plan(read_experiment(file, ["method.name=fedavg", clip.format(precision)]))) is None
    assert incompatibility(plan(read_experiment(file, [*inside, clip.format("fp32")]))) is None
    without = f"model.backbone.name={HERE}:Features"
    assert f"backbone {HERE}:Features has none that can be trained" in _refusal(file, *inside, without)
    assert incompatibility(plan(read_experiment(file, ["method.name=fedavg", without]))) is None


@pytest.mark.parametrize("method", ["{name: promptfl}", "{name: fedprox, params: {adapter: prompt}}"])
def test_who_learns_words_wants_a_text_tower(write: Any, method: str) -> None:
    without = f"model.backbone.name={HERE}:Features"
    assert f"backbone {HERE}:Features has no text tower" in _refusal(write(MINIMAL), f"method={method}", without)
    assert "'{} alone' has none" in _refusal(write(MINIMAL), f"method={method}", 'model.prompts=["{} alone", "a {}"]')
    assert incompatibility(plan(read_experiment(write(MINIMAL), [f"method={method}"]))) is None


def test_a_method_that_does_not_train_stays_at_version_0(write: Any) -> None:
    assert _plan(write, "Untrained").versions == 0
    assert "trains nothing" in _refusal(write(MINIMAL), f"method.name={HERE}:Untrained", "rounds.versions=9")
    assert _plan(write, "Exact", "rounds.versions=9").versions == 9


# --- other documents


def test_a_site_file_is_checked_like_an_experiment() -> None:
    with pytest.raises(ConfigError, match=r"site.yaml: unknown key 'plugin', did you mean 'plugins'\?"):
        parse(SiteData, {"data": {"name": "folder"}, "plugin": []}, "site.yaml")


def test_everything_that_is_wrong_is_told_in_one_line(write: Any) -> None:
    told = _refusal(
        write(MINIMAL + "seed: soon\nrounds: {quorom: 3, floor: 0}\ncodec: {nam: raw}\nsites: {}\nevaluate: 1\n")
    )
    for part in (
        "x.yaml: line 5: unknown key 'rounds.quorom', did you mean 'quorum'?; ",
        "; seed: 'soon' is not a whole number; ",
        "; rounds.floor: Input should be greater than 0; ",
        "; and 2 more",
    ):
        assert part in told
    assert "codec.name" not in told  # it is there, misspelt


def test_a_parsed_experiment_is_the_model_itself() -> None:
    document = {"name": "a", "sites": ["x"], "method": {"name": "fedavg"}}
    assert parse(Experiment, document, "here") == Experiment.model_validate(document)


@pytest.mark.parametrize("precision", ["auto", "int8"])
def test_a_precision_is_kept_and_one_that_the_backbone_lacks_is_refused(tmp_path: Path, precision: str) -> None:
    file = tmp_path / "e.yaml"
    backbone = f"{{name: a/b, params: {{precision: {precision}, reduced_decoding: true}}}}"
    file.write_text(f"name: e\ndata: {{name: shapes, {FEW}}}\nmethod: fedavg\nmodel: {{backbone: {backbone}}}")
    assert read_experiment(file).model.backbone.params["precision"] == precision
    assert "small: unknown key 'precision'" in _refusal(file, "model.backbone.name=small")
    with pytest.raises(PluginError, match="precision: Input should be 'fp32', 'bf16', 'fp16', 'auto' or 'int8'"):
        read_experiment(file, ["model.backbone.params.precision=fast"])
