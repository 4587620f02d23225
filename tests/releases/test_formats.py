"""What commands print for programs keeps the form that tests/releases/formats/ records.

Output that a model writes has the record of this model, which includes the parts that small runs leave empty. Other
output has a record of its own.
"""

import json
import shutil
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import click
import pytest

from quorate import Evaluation, RetrievalEvaluation
from quorate.cli.cache import Cache
from quorate.infra.access.key_folder import KeyFolder
from quorate.infra.sites.status import SiteStatus
from quorate.orchestrator.audit.auditor import AuditResult
from quorate.orchestrator.launching import launcher
from quorate.schemas.adapter import AdapterFacts
from quorate.schemas.from_events.comparison import Comparison
from quorate.schemas.from_events.timeline import RunTimeline, TimelineRound
from quorate.schemas.scores._scored import EvaluationAtSites
from quorate.schemas.site_records import SentRecord
from tests.support.format_runs import printed, runs
from tests.support.formats import assert_recorded, assert_written_by, read_records, shape_of, shape_of_model
from tests.support.labelling import draw, names
from tests.support.product import FileBlobs, Report, Runtime, quorate
from tests.support.site_federation import TOY, Federation

__all__ = ["runs"]

MODELS = (
    AdapterFacts, AuditResult, Cache, Comparison, Evaluation, EvaluationAtSites, Report, RetrievalEvaluation,
    RunTimeline, SentRecord, SiteStatus, TimelineRound,
)  # fmt: skip
SMALL = (
    f'--set model="{TOY}" --set data={{"name":"csv","params":{{"file":"few.csv"}},"partition":"by_domain"}} '
    '--set rounds={"versions":1,"in_flight":2,"quorum":2,"floor":2}'
)
BY_MODEL = {
    "run --resume flags": Report,
    "run plain.yaml --name fresh": Report,
    "run plain.yaml --name seeds --seeds 0,1": Comparison,
    f"demo {SMALL}": Report,
    f"demo --seeds 0,1 {SMALL}": Comparison,
    "watch labels": Report,
    "report flags": RunTimeline,
    "report flags --version 1": TimelineRound,
    "compare plain flags": Comparison,
    "audit plain": AuditResult,
    "cache": Cache,
    "cache --prune --unused-days 1000": Cache,
    f"evaluate flags few.csv --plugin {TOY}": Evaluation,
    f"evaluate flags few.csv --against plain --by owner --plugin {TOY}": Evaluation,
    f"evaluate labels several.csv --plugin {TOY}": Evaluation,
}
PREDICTIONS = [f"predict {run} new{per}" for run in ("plain", "flags", "labels") for per in ("", " --per folder")]
PREDICTIONS += ["predict captions new --text amber --text blue"]
LISTS = ["list", "runs", "runs --owner a"]
AT_A_SITE = ["runs", "compare joint", "ledger"]
WITH_OWN_TEST = ["ledger joint", "evaluate --at", "site list", "search"]


def with_json(group: click.Group, *words: str) -> Iterator[tuple[str, ...]]:
    """The words of each command below this group that has --json."""
    context = click.Context(group)
    for name in group.list_commands(context):
        command = group.get_command(context, name)
        assert command is not None
        if any("--json" in parameter.opts for parameter in command.params):
            yield (*words, name)
        if isinstance(command, click.Group):
            yield from with_json(command, *words, name)


def test_every_command_with_json_has_a_pin() -> None:
    pinned = [tuple(line.split()) for line in (*BY_MODEL, *PREDICTIONS, *LISTS, *AT_A_SITE, *WITH_OWN_TEST)]
    commands = list(with_json(quorate))
    assert ("site", "list") in commands
    without = [words for words in commands if not any(line[: len(words)] == words for line in pinned)]
    assert not without, "add these commands to a table of this file"


@pytest.mark.parametrize("model", MODELS, ids=lambda model: model.__name__)
def test_a_model_keeps_its_keys_and_types(model: type) -> None:
    assert_recorded("models.txt", model.__name__, shape_of_model(model, apart=[other.__name__ for other in MODELS]))


def test_every_recorded_model_is_compared() -> None:
    assert set(read_records("models.txt")) == {model.__name__ for model in MODELS}
    assert set(BY_MODEL.values()) <= set(MODELS)


@pytest.mark.usefixtures("runs")
@pytest.mark.parametrize("line", BY_MODEL, ids=lambda line: line.split(" --set")[0].split(" --plugin")[0])
def test_a_command_prints_its_model(line: str) -> None:
    assert_written_by(BY_MODEL[line], json.loads(printed(f"{line} --json")))


@pytest.mark.usefixtures("runs")
def test_a_comparison_keeps_the_names_of_its_estimates() -> None:
    (group,) = json.loads(printed("compare plain --json"))["groups"]
    assert_recorded("commands.txt", "compare plain --json, names of estimates", group["estimates"])


@pytest.mark.usefixtures("runs")
@pytest.mark.parametrize("line", LISTS)
def test_a_list_keeps_its_keys_and_types(line: str) -> None:
    assert_recorded("commands.txt", f"{line} --json", shape_of(json.loads(printed(f"{line} --json"))))


@pytest.mark.usefixtures("runs")
@pytest.mark.parametrize("line", PREDICTIONS)
def test_a_prediction_keeps_its_keys_types_and_columns(line: str) -> None:
    document, table = (printed(f"{line} {form} --plugin {TOY}", code=1) for form in ("--json", "--csv"))
    assert_recorded("commands.txt", f"{line} --json", shape_of(json.loads(document)))
    assert_recorded("commands.txt", f"{line} --csv", [header_of(table)])


@pytest.mark.usefixtures("runs")
def test_a_search_keeps_its_keys_and_types() -> None:
    by_text = json.loads(printed(f"search captions new amber --json --plugin {TOY}", code=1))
    example = by_text["images"][0]["image"]
    by_example = json.loads(printed(f"search plain new --like {example} --json --plugin {TOY}", code=1))
    assert_recorded("commands.txt", "search captions new amber --json", shape_of(by_text))
    assert_recorded("commands.txt", "search plain new --like IMAGE --json", shape_of(by_example))


def header_of(table: str) -> str:
    assert table.startswith("\ufeff"), "Excel needs the byte order mark"
    return table[1:].splitlines()[0]


def test_the_tables_of_labelling_keep_their_columns(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    draw(Path("archive"), *names(8, "{patient}_{kind}{number}.png"))
    printed("label archive --classes amber,blue --backbone tiny --role group=name:1 --next batch.csv")
    header, first, *_ = Path("batch.csv").read_text().splitlines()
    Path("batch.csv").write_text(f"{header}\n{first}blue\n")
    printed("label archive --answers batch.csv")
    assert_recorded("commands.txt", "label archive --next", [header])
    titles = Path("archive/labels.csv").read_text().splitlines()[0].split(",")
    assert_recorded("commands.txt", "label archive", [",".join(titles[:4]), ",".join(["...", *titles[4:]])])


@pytest.mark.usefixtures("runs")
@pytest.mark.parametrize("images", ["flags.yaml", "labels.yaml", "detailed.csv"])
def test_the_table_of_a_review_keeps_its_columns(images: str, tmp_path: Path) -> None:
    printed(f"review {images} --backbone {TOY} --to {tmp_path.name}")
    assert_recorded("commands.txt", f"review {images}", [header_of(Path(f"{tmp_path.name}.csv").read_text("utf-8"))])


@pytest.fixture(scope="module")
def federation(tmp_path_factory: pytest.TempPathFactory) -> Federation:
    """Two sites after the run `joint`."""
    sites = Federation(tmp_path_factory.mktemp("sites"))
    sites.run("joint", method={"name": "logistic"}, use_all_labels=False, evaluate={"personal": True})
    return sites


def at_north(federation: Federation, line: str) -> Any:
    with pytest.MonkeyPatch.context() as patch:
        patch.chdir(federation.root / "north")
        return json.loads(printed(f"{line} --json"))


@pytest.mark.parametrize("line", AT_A_SITE)
def test_a_list_at_a_site_keeps_its_keys_and_types(line: str, federation: Federation) -> None:
    assert_recorded("commands.txt", f"{line} --json, at a site", shape_of(at_north(federation, line)))


def test_the_ledger_of_a_run_keeps_its_keys_and_types(federation: Federation) -> None:
    records = at_north(federation, "ledger joint")
    assert_written_by(list[SentRecord], records)
    for what in ("description", "answer", "update"):
        contents = [record["content"] for record in records if record["what"] == what]
        assert_recorded("commands.txt", f"ledger joint --json, content of {what}s", shape_of(contents, {"[].clients"}))


@pytest.mark.usefixtures("runs")
def test_an_evaluation_at_sites_prints_its_model(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    model, sites = Path("runs/flags").absolute(), Federation(tmp_path)
    runtime = Runtime(blobs=FileBlobs(tmp_path / "blobs"), state=sites.state, stream=sites.stream, bus=sites)
    monkeypatch.chdir(tmp_path)
    shutil.rmtree("north/images/flat/green")  # the model lacks this class
    monkeypatch.setattr(launcher, "_check_locally", lambda *_: None)
    monkeypatch.setattr(launcher, "_connect", lambda *_, **__: runtime)
    Path("model").symlink_to(model)
    assert_written_by(EvaluationAtSites, json.loads(printed(f"evaluate model --at north --plugin {TOY} --json")))


def test_the_list_of_sites_prints_its_model(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    keys = KeyFolder(tmp_path / "keys")
    keys.init()
    keys.add("clinic", "redis://redis.example/0", "redis://redis.example/0")
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("QUORATE_KEYS", "keys")  # the state is in files, so the command asks no server
    (status,) = json.loads(printed("site list --json"))
    assert_written_by(SiteStatus, status)
