"""Every code block of the documentation runs, or says why not. CONTRIBUTING.md explains the comments above blocks."""

import json
import re
import shutil
import sys
import textwrap
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from typing import NamedTuple

import pytest

from quorate.infra.formats.yaml_files import Document
from quorate.orchestrator.experiment import loader
from quorate.orchestrator.experiment.adjustments import Resolved
from quorate.orchestrator.experiment.loader import resolve_document
from quorate.plugin import Choice
from tests.support.api_experiments import TOY
from tests.support.few_shapes import draw_fewer
from tests.support.page_examples import FENCE, ROOT, type_line
from tests.support.product import Data

TUTORIAL = ROOT / "docs/tutorial.md"  # tests/stack/test_tutorial.py types it
PAGES = sorted({*ROOT.glob("*.md"), *ROOT.glob("docs/**/*.md"), *ROOT.glob("experiments/*.ipynb")} - {TUTORIAL})
FIRST_PAGES = ("README.md", "first-steps.md")
WITHOUT_BASELINE = ("add-data.md", "first_steps.ipynb", "predict.md", "python.md")
"""Their examples read nothing of the models that each owner fits alone, which take half of a short run."""
NO_PROGRAMS = ("", "text", "csv", "json", "yaml")  # tests/project/test_docs.py checks the YAML


class Block(NamedTuple):
    comment: str
    language: str
    text: str


def blocks(page: Path) -> list[Block]:
    """The blocks of a page that are to be run or saved."""
    if page.suffix == ".ipynb":
        cells = [cell for cell in json.loads(page.read_text())["cells"] if cell["cell_type"] == "code"]
        assert not any(cell["outputs"] for cell in cells), "clear the outputs"
        return [Block("", "python", "".join(cell["source"])) for cell in cells]
    found = (Block(above, kind, textwrap.dedent(text)) for above, kind, text in FENCE.findall(page.read_text()))
    return [block for block in found if not is_excused(block)]


def is_excused(block: Block) -> bool:
    if block.comment.startswith("run by "):
        return (ROOT / block.comment.removeprefix("run by ")).is_file()
    return bool(re.match(r"not run: \S", block.comment)) if block.comment else block.language in NO_PROGRAMS


def follow(page: Path) -> None:
    names: dict[str, object] = {}
    for comment, language, text in blocks(page):
        if comment.startswith("file: "):
            Path(comment.removeprefix("file: ")).write_text(text)
        elif (comment, language) == ("", "python"):
            exec(compile(text, page.name, "exec"), names)
        else:
            assert (comment, language) == ("", "sh"), f"say why this is not run: {text}"
            for line in text.replace("\\\n", "").splitlines():
                type_line(line)


def shortened(document: Document, folder: Path) -> Resolved:
    """The experiment with few versions, few images, and a bundled CLIP in place of a download."""
    draw_fewer(document)
    resolved = resolve_document(document, folder)
    experiment = resolved.experiment
    rounds, model, data = experiment.rounds, experiment.model, experiment.data
    if model.backbone.params.keys() & {"pretrained", "repo"}:
        model = model.model_copy(update={"backbone": Choice(name="small")})
    rounds = rounds.model_copy(
        update={"versions": min(3 if experiment.method.params.get("adaptive") else 2, rounds.versions)}
    )
    if data and data.name == "icons":  # drawn images are fewer
        owners = Choice(name="by_domain", params={"clients_per_domain": 4})
        data = Data(name="shapes", partition=owners, hold_out=("sketch",))
    if data and data.name == "shapes":
        data = data.model_copy(update={"params": data.params | {"per_class": 10}})
    return replace(resolved, experiment=experiment.model_copy(update={"rounds": rounds, "model": model, "data": data}))


def without_baseline(document: Document, folder: Path) -> Resolved:
    resolved = shortened(document, folder)
    evaluate = resolved.experiment.evaluate.model_copy(update={"alone": False, "personal": False})
    return replace(resolved, experiment=resolved.experiment.model_copy(update={"evaluate": evaluate}))


@pytest.fixture(scope="module")
def prepared(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Path]:
    """The folder of a reader who has followed docs/first-steps.md."""
    folder = tmp_path_factory.mktemp("reader")
    with pytest.MonkeyPatch.context() as patch:
        patch.chdir(folder)
        patch.setenv("QUORATE_CACHE", str(tmp_path_factory.mktemp("cache")))
        patch.setenv("MPLBACKEND", "agg")
        patch.setattr(loader, "resolve_document", shortened)
        for line in ("data shapes images --per-class 5", "init images", "run images.yaml --name first", "demo"):
            type_line(f"quorate {line}")
        shutil.copy(min(folder.glob("images/photo/boat/*")), "boat.png")
        yield folder


@pytest.mark.parametrize("page", [page for page in PAGES if blocks(page)], ids=lambda page: page.name)
def test_a_page_runs_from_top_to_bottom(
    page: Path, prepared: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    not_yet_made = ("images.yaml", "first") if page.name in FIRST_PAGES else ()
    shutil.copytree(prepared, tmp_path, dirs_exist_ok=True, ignore=shutil.ignore_patterns(*not_yet_made))
    monkeypatch.chdir(tmp_path)
    monkeypatch.syspath_prepend(tmp_path)
    if page.name in WITHOUT_BASELINE:
        monkeypatch.setattr(loader, "resolve_document", without_baseline)
    try:
        follow(page)
    finally:  # other tests import their own modules of these names
        own = {path.stem for path in tmp_path.iterdir()}
        for name in [name for name in sys.modules if name.partition(".")[0] in own]:
            if str(tmp_path) in repr(sys.modules[name]):
                del sys.modules[name]


@pytest.mark.parametrize(
    "line",
    [line for page in sorted(ROOT.glob("docs/plugins/*.md")) for line in re.findall("Try `(.+?)`", page.read_text())],
)
def test_the_command_that_a_plugin_suggests_runs(line: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(loader, "resolve_document", resolve_document)  # with all owners, whom a selector needs
    quick = (f"model={TOY}", "rounds.versions=2", "method.params.epochs=1", "evaluate={alone: false, final: false}")
    type_line(" ".join([line, *(f"--set '{setting}'" for setting in quick)]))


@pytest.mark.parametrize(
    "text",
    [
        "```sh\nquorate rnu\n```",
        "```sh\nmake help\n```",
        "```bash\nquorate version\n```",
        "- a list\n  ```python\n  assert False\n  ```",
        "<!-- not run: -->\n```sh\nquorate version\n```",
        "<!-- run by tests/absent.py -->\n```sh\nquorate version\n```",
    ],
)
def test_a_block_that_fails_or_has_no_excuse_is_noticed(text: str, tmp_path: Path) -> None:
    (tmp_path / "page.md").write_text(text)
    with pytest.raises(AssertionError):
        follow(tmp_path / "page.md")
