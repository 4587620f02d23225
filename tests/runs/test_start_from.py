"""A run that goes on from an earlier result: which model version 0 has, and which results are refused."""

import shutil
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
import torch
from click.testing import CliRunner

import quorate
from quorate import ConfigError
from quorate.learning.inference.adapter_file import Adapter, flatten_groups
from quorate.learning.method import SOLVER
from quorate.orchestrator.experiment import preflight, starting_model
from quorate.orchestrator.experiment.start_differences import Differences
from quorate.orchestrator.storage.run_folder import SPLIT, read_split
from quorate.plugin import Choice, Method, State, Tensors
from quorate.schemas.adapter import AdapterFacts
from quorate.schemas.experiment import Setting
from quorate.schemas.messages import VISITORS
from tests.support import embedded
from tests.support.api_experiments import TOY, asked
from tests.support.objectives import FOR_CLASSES
from tests.support.product import ALL, FileBlobs, canonical, fingerprint, load, read_journal, settings
from tests.support.product import quorate as command
from tests.support.toys import experiment as toy_experiment
from tests.support.toys import paint, setting


@pytest.fixture(scope="module")
def folder(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Path]:
    """A user's folder with `images` and the finished run `first`."""
    root = tmp_path_factory.mktemp("user")
    paint(root / "images")
    with pytest.MonkeyPatch.context() as patch:
        patch.chdir(root)
        patch.setenv("QUORATE_CACHE", str(root / "cache"))
        quorate.run(asked(), name="first", verbose=False)
        yield root


@pytest.mark.parametrize("start", ["first", "copy.safetensors"])
def test_another_seed_and_another_cache_keep_the_split(
    folder: Path, monkeypatch: pytest.MonkeyPatch, start: str
) -> None:
    first = quorate.load("first")
    shutil.copy(first.adapter_file, "copy.safetensors")
    monkeypatch.setenv("QUORATE_CACHE", str(folder / "other-cache"))
    result = quorate.run(asked(start_from=start), seed=1, rounds={"versions": 0}, verbose=False)
    assert read_split(result.folder) == read_split(first.folder) is not None
    assert result.accuracy == first.accuracy and not any("start_from" in w for w in result.details.warnings)


def test_a_run_without_a_record_of_its_split_gets_a_warning(folder: Path) -> None:
    shutil.copytree("runs/first", "old", ignore=shutil.ignore_patterns(SPLIT))
    result = quorate.run(asked(start_from="old"), rounds={"versions": 0}, verbose=False)
    for warnings in (result.details.warnings, quorate.check(asked(start_from="old")).warnings):
        assert any("may have trained on this run's test images" in w for w in warnings)


def test_the_prompts_stay_unless_the_experiment_names_others(folder: Path) -> None:
    model = {"backbone": TOY, "prompts": ["a sketch of {}"]}
    other = quorate.run(asked(start_from="first", model=model), rounds={"versions": 0}, verbose=False)
    same = quorate.run(asked(start_from=other), rounds={"versions": 0}, verbose=False)
    assert starting_model.read(same.adapter_file).facts.prompts == ("a sketch of {}",)
    assert [any("other prompts" in w for w in r.details.warnings) for r in (other, same)] == [True, False]


def test_version_0_is_the_model_of_the_earlier_run(folder: Path) -> None:
    first = quorate.load("first")
    results = [
        quorate.run(asked(start_from=start), rounds={"versions": 0}, verbose=False)
        for start in ("first", folder / "runs" / "first", "runs/first/adapter.safetensors", first)
    ]
    assert {r.details.adapter_sha256 for r in results} == {first.details.adapter_sha256}
    assert results[0].accuracy == first.accuracy
    [event] = [e for e in read_journal(results[0].folder) if e.event == "continued"]
    assert [(a["run"], a["version"]) for a in event.facts.pop("ancestors")] == [("first", 2)]
    assert event.facts == {"run": "first", "version": 2, "sha256": first.details.adapter_sha256}
    assert quorate.run(asked(start_from=results[0]), verbose=False).details.adapter_sha256 != event.facts["sha256"]


def test_the_command_line_takes_it_too(folder: Path) -> None:
    import yaml

    (folder / "mine.yaml").write_text(yaml.safe_dump(asked()))
    said = CliRunner().invoke(command, ["run", "mine.yaml", "--set", "start_from=first", "--name", "further"])
    assert said.exit_code == 0 and "starting with version 2 of run first" in said.stderr
    refused = CliRunner().invoke(command, ["check", "mine.yaml", "--set", "start_from=nowhere"])
    assert "start_from: there is no run, export or adapter file 'nowhere'" in str(refused.exception)


def test_owners_with_fewer_classes_go_on_with_those_of_the_model(folder: Path) -> None:
    shutil.copytree(folder / "images", folder / "fewer")
    for unknown in (folder / "fewer").glob("*/green"):
        shutil.rmtree(unknown)
    data = {"params": {"root": "fewer"}, "partition": "by_domain"}
    assert quorate.run(asked(start_from="first", data=data), verbose=False).classes == ("amber", "blue", "green")
    data["params"] = {"root": "images"}
    less = quorate.run(asked(data={**data, "params": {"root": "fewer"}}), name="less", verbose=False)
    more = quorate.run(asked(start_from=less, data=data), verbose=False)
    assert more.classes == ("amber", "blue", "green")
    assert any("new images: 30" in w for w in more.details.warnings)


def test_a_linear_head_keeps_its_rows_by_name_and_a_new_class_starts_level_with_them(folder: Path) -> None:
    def head(**changes: Any) -> torch.Tensor:
        return starting_model.read(quorate.run(asked(method="fedavg"), verbose=False, **changes).adapter_file).tensors[
            "weight"
        ]

    wider = {"model": {"backbone": TOY, "classes": ["green", "red", "amber", "blue"]}, "rounds": {"versions": 0}}
    trained, fresh, grown = head(name="linear"), head(**wider), head(start_from="linear", **wider)
    assert torch.equal(grown[[2, 3, 0]], trained)
    torch.testing.assert_close(grown[1] - trained.mean(dim=0), fresh[1] - fresh[[2, 3, 0]].mean(dim=0))


def test_a_logistic_head_goes_on_with_other_candidates_and_a_new_class(folder: Path) -> None:
    first = quorate.run(asked(method="logistic"), name="solved", verbose=False)
    wider = {"model": {"backbone": TOY, "classes": ["amber", "blue", "green", "red"]}, "rounds": {"versions": 0}}
    narrow = {"name": "logistic", "params": {"penalties": [0.03]}}
    second = quorate.run(asked(method=narrow), start_from="solved", verbose=False, **wider)
    before, after = (starting_model.read(result.adapter_file).tensors["weight"] for result in (first, second))
    assert torch.equal(after[:3], before)


@pytest.mark.parametrize(
    ("changes", "reason"),
    [
        ({"model": {"backbone": {"name": TOY, "params": {"seed": 1}}}}, "belongs to another backbone"),
        ({"model": {"backbone": TOY, "classes": ["blue", "amber", "green"]}}, "classes in another order"),
        ({"method": "fedavg"}, r"\(method fedclip\) does not fit method fedavg: gate.bias is not part of it \(keep"),
        ({"method": "local_only"}, "it has no shared model"),
    ],
)
def test_what_does_not_fit_is_refused_before_the_run(folder: Path, changes: dict[str, Any], reason: str) -> None:
    with pytest.raises(ConfigError, match=f"start_from: the model of run first .*{reason}"):
        quorate.run(asked(start_from="first", **changes), name="refused", verbose=False)
    assert not (folder / "runs" / "refused").exists()


def test_a_run_that_goes_on_with_changed_files_ends_with_the_same_model(tmp_path: Path) -> None:
    planned = toy_experiment(
        paint(tmp_path / "images"), rounds={"versions": 2, "in_flight": 2, "quorum": 2, "floor": 2}
    )
    undisturbed = embedded.run(planned, tmp_path / "calm").report
    _, last = embedded.stopped(planned, tmp_path, 1)
    shutil.rmtree(tmp_path / "cache")
    for path in paint(tmp_path / "more", per_class=12).glob("*/*/01?.png"):
        path.rename(tmp_path / "images" / path.parent.relative_to(tmp_path / "more") / f"00{path.name}")
    blobs, environment = FileBlobs(tmp_path / "blobs"), settings.read().model_copy(update={"cache": tmp_path / "cache"})
    preflight.check_same_split(planned, last, blobs, environment)
    of_0_3 = last.model_copy(update={"setting": blobs.put("old", canonical(Setting(experiment=planned)))})
    with pytest.raises(ConfigError, match="the data have changed since run"):
        preflight.check_same_split(planned, of_0_3, blobs, environment)
    report = embedded.run(planned, tmp_path).report
    assert (report.adapter_sha256, report.accuracy) == (undisturbed.adapter_sha256, undisturbed.accuracy)


OF = setting(toy_experiment(seed=3))


def started(
    method: Method, models: dict[str, Tensors], *, seed: int = 3, name: str = "m", classes: tuple[str, ...] = OF.classes
) -> State:
    """Version 0 of a method that starts from these models."""
    tensors = flatten_groups(models)
    facts = AdapterFacts(
        method={"name": name}, classes=classes, prompts=("a {}",), backbone={"name": "toy"}, run="earlier",
        backbone_fingerprint=OF.fingerprint, seed=seed, version=7, sha256=fingerprint(tensors),
    )  # type: ignore[arg-type]  # fmt: skip
    agreed = Setting(experiment=OF.experiment, classes=OF.classes, fingerprint=OF.fingerprint)
    return starting_model.with_model(method.init(OF), Adapter(facts, tensors), agreed, method)


@pytest.mark.parametrize(
    ("changes", "assignment", "reason"),
    [
        ({}, {}, ""),
        ({"method": {"name": "perada"}}, {}, "scored personal models"),
        ({"method": {"name": "elsewhere:Method"}}, {}, "a method from outside"),
        ({"inner_blocks": True}, {}, "lacks the inner blocks"),
        ({"groups": {"ann": "a", "bob": "b"}}, {}, "lacks the variants"),
        ({"groups": {"ann": "a", "bob": "b"}}, {"ann": "a", "bob": "b"}, ""),
    ],
)
def test_a_run_knows_when_version_0_is_not_the_reported_model(
    changes: dict[str, Any], assignment: dict[str, str], reason: str
) -> None:
    experiment, method = OF.experiment, load("quorate.learning.methods", OF.experiment.method)
    tensors = flatten_groups({group: {"w": torch.zeros(1)} for group in ("ab" if "groups" in changes else [ALL])})
    facts = {
        "method": experiment.method, "classes": OF.classes, "prompts": experiment.model.prompts or ("a {}",),
        "backbone": {"name": "toy"}, "run": "earlier", "backbone_fingerprint": OF.fingerprint, "version": 7,
        "sha256": fingerprint(tensors),
    }  # fmt: skip
    adapter = Adapter(AdapterFacts.model_validate(facts | changes), tensors)
    found = Differences(adapter, experiment, method).why_not_compared(assignment)
    assert reason in found and bool(found) == bool(reason)
    assert any(starting_model.lost_inner_blocks(adapter, experiment, method)) == ("inner_blocks" in changes)


@pytest.mark.parametrize("name", sorted(set(FOR_CLASSES) - {"local_only", "zero_shot"}))
def test_every_method_goes_on_from_its_own_model(name: str) -> None:
    method: Method = load("quorate.learning.methods", Choice(name=name))
    models = {g: {k: t + 1 for k, t in model.items()} for g, model in method.init(OF).tensors.items()}
    fresh = {k: t for k, t in flatten_groups(method.init(OF).tensors).items() if k.startswith(SOLVER)}
    assert fingerprint(flatten_groups(started(method, models).tensors)) == fingerprint(flatten_groups(models) | fresh)
    fewer = replace(OF, classes=OF.classes[1:], texts=OF.texts[1:])
    for group, model in started(method, method.init(fewer).tensors, classes=fewer.classes).tensors.items():
        assert {k: t.shape for k, t in model.items()} == {k: t.shape for k, t in models[group].items()}


def test_groups_start_from_the_model_for_everybody_and_moments_anew() -> None:
    method: Method = load("quorate.learning.methods", Choice(name="fedlalr"))
    initial = method.init(OF).tensors[ALL]
    head = {name: t + 1 for name, t in initial.items() if "moment" not in name}
    cohorts = {ALL: {k: t + 9 for k, t in head.items()}, "cohort-1": head, VISITORS: head}
    found = started(method, cohorts).tensors[ALL]
    assert all(torch.equal(found[name], head.get(name, initial[name])) for name in initial)


def test_a_model_whose_fixed_part_follows_from_the_seed_needs_that_seed() -> None:
    method: Method = load("quorate.learning.methods", Choice(name="tripleplay"))
    with pytest.raises(ConfigError, match="only means something with its seed, 4"):
        started(method, method.init(OF).tensors, seed=4)
