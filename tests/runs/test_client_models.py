"""Clients with different adapters: the report says whose is whose, and each client's model can be used alone."""

import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import numpy as np
import pytest

import quorate
from quorate import ConfigError
from quorate.orchestrator.run import execute
from quorate.workers.execution.site import read_site
from quorate.workers.execution.worker import Worker
from tests.support.embedded import ignore, runtime
from tests.support.product import Site, plan, run_folder, unpack
from tests.support.product import quorate as command
from tests.support.toys import experiment, paint

TOY = "tests.support.toys:ToyBackbone"
ADAPTERS = {"gates": {"adapter": "gate", "clients": ["noisy-0"]}, "heads": {"adapter": "linear", "clients": ["flat-0"]}}
IMAGE = "images/flat/green/001.png"
EACH = {"noisy-0": "gates", "flat-0": "heads"}


@pytest.fixture(scope="module", autouse=True)
def folder(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Path]:
    """A user's folder with images and a run of each method, called like it."""
    folder = tmp_path_factory.mktemp("mine")
    with pytest.MonkeyPatch.context() as patch:
        patch.chdir(folder)
        patch.setenv("QUORATE_CACHE", str(folder / "cache"))
        paint(folder / "images")
        for name, params in {"feddf": {"adapters": ADAPTERS}, "fedmd": {"adapters": ADAPTERS}, "fedavg": {}}.items():
            ran(name, params)
        yield folder


def ran(name: str, params: dict[str, Any]) -> None:
    images = {"params": {"root": "images"}}
    public = {} if name == "fedavg" else {"public": {"name": "folder", **images}}
    quorate.run({
        "name": name, "data": {**images, "hold_out": ["striped"], "partition": "by_domain"}, "model": TOY,
        "method": {"name": name, "params": params}, "rounds": {"versions": 2, "in_flight": 2, "quorum": 2, "floor": 1},
        **public,
    }, verbose=False)  # fmt: skip


@pytest.mark.parametrize("name", ["feddf", "fedmd"])
def test_the_report_says_whose_adapter_is_whose(name: str, capsys: pytest.CaptureFixture[str]) -> None:
    result = quorate.load(name)
    assert result.details.adapters == EACH == {row["client"]: row["adapter"] for row in result.clients}
    command.main(["report", name, "--verbose"], standalone_mode=False)
    lines = [line.split() for line in capsys.readouterr().out.splitlines()]
    assert {f"{line[0]}-0": line[-1] for line in lines if line and f"{line[0]}-0" in EACH} == EACH
    assert result.report(f"{name}.html").read_text(encoding="utf-8").count("gates") > 0


@pytest.mark.parametrize("name", ["feddf", "fedmd"])
def test_each_client_has_the_model_that_it_was_evaluated_with(name: str, capsys: pytest.CaptureFixture[str]) -> None:
    one, other = (quorate.load(name, client=client, plugins=[TOY]).predict_proba(IMAGE) for client in EACH)
    assert not np.allclose(one, other)
    command.main(["predict", name, IMAGE, "--owner", "noisy-0", "--json", "--plugin", TOY], standalone_mode=False)
    (told,) = json.loads(capsys.readouterr().out)["images"]
    assert told["top"][0]["probability"] == pytest.approx(one.max(), abs=1e-4)


@pytest.mark.parametrize(("new", "old"), [("owner", "client"), ("variant", "group")])
def test_an_option_chooses_the_model_and_python_has_two_names_for_it(
    new: str, old: str, capsys: pytest.CaptureFixture[str]
) -> None:
    def printed(*words: str) -> Any:
        command.main([*words, "--json", "--plugin", TOY], standalone_mode=False)
        return json.loads(capsys.readouterr().out)

    one, other = EACH if new == "owner" else EACH.values()
    answers = [printed("predict", "feddf", IMAGE, f"--{new}", name) for name in (one, other)]
    assert answers[0] != answers[1]
    compare = ("evaluate", "feddf", "images", f"--{new}", one, "--against", "feddf")
    scores = [printed(*compare, f"--against-{new}", name) for name in (one, other)]
    assert scores[0] != scores[1]
    choices = [(new, one), (old, one), (new, other)]
    models = [quorate.load("feddf", plugins=[TOY], **{word: name}) for word, name in choices]
    rows = [model.predict_proba(IMAGE).tolist() for model in models]
    assert rows[0] == rows[1] != rows[2]
    with pytest.raises(ConfigError, match=f"{new} and {old} are two names of one argument"):
        quorate.load("feddf", **{new: one, old: other})


def test_check_finds_an_adapter_for_a_misspelt_client() -> None:
    method = {"name": "feddf", "params": {"adapters": {"all": {"clients": ["flat-0", "falt-0"]}}, "distilled": 0}}
    (problem,) = quorate.check(experiment(Path("images"), method=method, rounds={"floor": 1})).problems
    assert "falt-0, which nobody has" in str(problem)


def test_the_cure_is_named_where_there_is_no_such_model() -> None:
    for name, client, words in (
        ("feddf", "ann", "run feddf has no owner ann (there are flat, noisy)"),
        ("fedavg", "flat-0", "fedavg has one model for all owners (do not name an owner)"),
    ):
        with pytest.raises(ConfigError) as error:
            quorate.load(name, client=client, plugins=[TOY]).predict(IMAGE)
        assert words in str(error.value)
    with pytest.raises(ConfigError, match=r"variant=\) takes one of gates, heads; or use quorate.load\(..., owner=\)"):
        quorate.load("feddf", plugins=[TOY]).predict(IMAGE)


def test_a_personal_model_that_is_not_in_the_store_is_refused(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    monkeypatch.setenv("QUORATE_BLOBS", f"file:{tmp_path}")
    with pytest.raises(ConfigError, match="set QUORATE_BLOBS to the store of the run"):
        quorate.load("fedmd", client="flat-0", plugins=[TOY]).predict(IMAGE)


def test_a_site_uses_the_personal_model_that_it_keeps(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    Path("site.yaml").write_text(
        f"data: {{params: {{root: images}}}}\nplugins: ['{TOY}']\npolicy: {{protection: none}}\n"
    )
    site, stores = Site("elsewhere", read_site(Path("site.yaml"))), runtime(tmp_path)
    stores.bus.execute = Worker(name="w", stream=stores.stream, state=stores.state, cache=tmp_path, site=site).handle
    made = experiment(method={"name": "local_only"}, rounds={"versions": 2, "quorum": 1, "floor": 1})
    outcome = execute(plan(made), stores, "own", ignore)
    run_folder.save(outcome, made)
    kept = unpack(Path(f"private/own/elsewhere/{outcome.commit.private['elsewhere'].sha256}.safetensors").read_bytes())
    model = quorate.load("own", client="elsewhere", site="site.yaml", plugins=[TOY]).model
    assert model.adapter.logits.weight.equal(kept["weight"])
    words = ["predict", "own", IMAGE, "--plugin", TOY]
    command.main([*words, "--owner", "elsewhere"], standalone_mode=False)  # site.yaml is in this folder
    Path("site.yaml").rename("clinic.yaml")
    with pytest.raises(ConfigError, match=r"add --data site\.yaml"):
        command.main([*words, "--owner", "elsewhere"], standalone_mode=False)
    for more, is_shared in ((["--variant", "all"], True), (["--owner", "elsewhere", "--data", "clinic.yaml"], False)):
        command.main([*words, *more], standalone_mode=False)
        assert ("this is the shared model" in capsys.readouterr().err) == is_shared
