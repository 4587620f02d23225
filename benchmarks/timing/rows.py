"""The rows of the table. Commands are timed once, with the start of their process. Other rows are warm medians."""

import base64
import io
import json
import os
import shutil
import statistics
import tempfile
import time
from collections.abc import Callable
from contextlib import chdir, closing
from dataclasses import dataclass, replace
from functools import partial
from http.client import HTTPConnection
from pathlib import Path
from typing import Any
from unittest import mock

import click
import yaml
from PIL import Image

import quorate
from benchmarks.timing import alternatives, sites
from benchmarks.timing.alternatives import SIGLIP
from benchmarks.timing.sets import (
    ALTERNATIVE,
    EXPERIMENT,
    NEW_PICTURES,
    QUORATE,
    REAL_TOWER,
    RUN,
    Measured,
    Set,
    once,
    picture,
    write_pictures,
)

Measure = Callable[[Set], Measured]
Call = Callable[[], object]

REPEAT_S, REPEATS = 1.0, 3


@dataclass(frozen=True)
class Row:
    """call: what the user types. alternative, theirs: the name and the measure of the best simple one, if any.

    needs_tower: its time depends on the backbone and not on the set, so it is measured on the set REAL_TOWER.
    """

    call: str
    ours: Measure
    alternative: str = ""
    theirs: Measure | None = None
    needs_tower: bool = False

    @property
    def label(self) -> str:
        """The call in Markdown. What follows a comma is no code."""
        code, comma, remark = self.call.partition(",")
        return f"`{code}`{comma}{remark}"


def _trained(data: Set) -> Measured:
    data.forget("runs", ".quorate")
    began = time.time()
    measured = data.execute(*QUORATE, "run", EXPERIMENT, "--name", RUN)
    report = json.loads((data.folder / "runs" / RUN / "report.json").read_text(encoding="utf-8"))
    if report["encodes"]:
        raise click.ClickException(f"the run encoded images, so it missed the made-up features in {data.folder}")
    traffic = (report["bytes_up"] + report["bytes_down"]) / 1e9
    accuracy = 100 * report["benefit"]["mean"]["joint"]
    joint = sites.commit_times(data.folder / "runs" / RUN)[-1] - began
    note = f"the joint model after {joint:.1f} s, {accuracy:.1f} %, {measured.note}, traffic {traffic:.2f} GB"
    return replace(measured, note=note)


def _tuned(data: Set) -> Measured:
    measured = data.execute(*ALTERNATIVE, "tuned")
    accuracy = (data.folder / alternatives.ACCURACY).read_text(encoding="utf-8")
    return replace(measured, note=f"{accuracy}, {measured.note}")


def _with_models(data: Set) -> Set:
    """The set, once both sides have a trained model."""
    if not (data.folder / "runs" / RUN / "report.json").exists():
        data.execute(*QUORATE, "run", EXPERIMENT, "--name", RUN)
    if data.folder.name != REAL_TOWER and not (data.folder / alternatives.MODEL).exists():
        _tuned(data)
    return data


def _first_check(data: Set) -> Measured:
    data.forget("cache")
    return Measured(data.execute(*QUORATE, "check", EXPERIMENT).seconds)


def _first_demo(_: Set) -> Measured:
    with tempfile.TemporaryDirectory() as folder:
        return Measured(Set(Path(folder)).execute(*QUORATE, "demo").seconds)


def _program_on_new_files(command: tuple[str, ...], data: Set) -> Measured:
    _with_models(data).forget("new")
    for name in ("boat", "house"):
        write_pictures(data.folder / "new" / name, NEW_PICTURES // 2)
    (data.folder / "site.yaml").write_text("data: {name: folder, params: {root: new}}\n", encoding="utf-8")
    return Measured(data.execute(*command).seconds)


def _command_on_new_files(*words: str) -> Row:
    ours = partial(_program_on_new_files, (*QUORATE, *words))
    theirs = partial(_program_on_new_files, (*ALTERNATIVE, "classified"))
    return Row(f"quorate {words[0]}, {NEW_PICTURES} new", ours, "transformers", theirs, needs_tower=True)


def _compared(data: Set) -> Measured:
    _with_models(data).execute(*QUORATE, "run", EXPERIMENT, "--name", "short", "--set", "rounds.versions=2")
    return Measured(data.execute(*QUORATE, "compare", RUN, "short").seconds)


def _first_batch(data: Set) -> Measured:
    """Of an archive that has the set's images without their labels."""
    _with_models(data).forget("out", "out.csv")
    (data.folder / "out").mkdir()
    for file in (data.folder / "data").rglob("*.png"):
        shutil.copyfile(file, data.folder / "out" / file.name)
    return Measured(data.execute(*QUORATE, "label", "out", "--model", RUN, "--next", "out.csv").seconds)


def _program(command: tuple[str, ...], data: Set) -> Measured:
    """It may write to `out` or `out.*`."""
    _with_models(data).forget("out", *(file.name for file in data.folder.glob("out.*")))
    return Measured(data.execute(*command).seconds)


def _alternative(function: str) -> Measure:
    return partial(_program, (*ALTERNATIVE, function))


def _command(words: str, alternative: str = "", function: str = "") -> Row:
    """function: of `alternatives`."""
    ours = partial(_program, (*QUORATE, *words.split()))
    return Row(f"quorate {words.split(maxsplit=1)[0]}", ours, alternative, _alternative(function) if function else None)


def _median(call: Call) -> Measured:
    """Of the calls within REPEAT_S after the first one, and of at least REPEATS."""
    call()
    seconds = list[float]()
    while sum(seconds) < REPEAT_S or len(seconds) < REPEATS:
        seconds.append(once(call).seconds)
    return Measured(statistics.median(seconds))


def _python(prepare: Callable[[], Call]) -> Measure:
    """prepare: returns the call, and is not timed."""

    def timed(data: Set) -> Measured:
        with chdir(_with_models(data).folder), mock.patch.dict(os.environ, data.environment):
            return _median(prepare())

    return timed


def _on_new_pictures(classify: Callable[[list[Image.Image]], object], count: int) -> Call:
    return lambda: classify([picture() for _ in range(count)])


def _on_new_texts(search: Callable[[str], object]) -> Call:
    return lambda: search(f"boat {time.time_ns()}")


def _new_pictures(count: int) -> Row:
    ours = _python(lambda: _on_new_pictures(quorate.load(RUN).predict, count))
    theirs = _python(lambda: _on_new_pictures(alternatives.classifier(), count))
    return Row(f"Result.predict, {count} new", ours, "transformers", theirs, needs_tower=True)


def _trained_in_python(data: Set) -> Measured:
    """Timed once."""
    owners = {
        site.name: [(file, file.parent.name) for file in sorted(site.rglob("*.png"))]
        for site in sorted((data.folder / "data").iterdir())
    }
    model = yaml.safe_load((data.folder / EXPERIMENT).read_text(encoding="utf-8"))["model"]
    with tempfile.TemporaryDirectory() as folder, chdir(folder), mock.patch.dict(os.environ, data.environment):
        return once(partial(quorate.train, owners, model=model, verbose=False))


def _stored_features() -> Call:
    model = alternatives.model()
    return lambda: model.predict(alternatives.features())


def _jpeg() -> bytes:
    file = io.BytesIO()
    picture().save(file, "JPEG")
    return file.getvalue()


def _batch() -> bytes:
    files = [base64.b64encode(_jpeg()).decode() for _ in range(NEW_PICTURES)]
    return json.dumps(
        {"inputs": [{"name": "image", "datatype": "BYTES", "shape": [len(files)], "data": files}]}
    ).encode()


def _post(connection: HTTPConnection, path: str, body: bytes) -> Any:
    connection.request("POST", path, body)
    response = connection.getresponse()
    answer = response.read()
    if response.status != 200:
        raise click.ClickException(f"{path} answered {response.status}: {answer.decode()}")
    return json.loads(answer)


def _request(call: str, path: str, body: Callable[[], bytes]) -> Row:
    def timed(command: tuple[str, ...], data: Set) -> Measured:
        with _with_models(data).server(*command) as port, closing(HTTPConnection("127.0.0.1", port)) as connection:
            return _median(partial(_post, connection, path, body()))

    ours = partial(timed, (*QUORATE, "serve", RUN, "--host", "127.0.0.1", "--port"))
    return Row(call, ours, "transformers in Starlette", partial(timed, (*ALTERNATIVE, "served")), needs_tower=True)


ROWS = {
    "run": Row("quorate run", _trained, "scikit-learn, pooled", _tuned),
    "init": _command("init data --to out.yaml", "ImageFolder", "listed"),
    "check": _command(f"check {EXPERIMENT}", "Pillow opens each file", "decoded"),
    "report": _command(f"report {RUN} --html out.html"),
    "predict": _command(f"predict {RUN} data --csv", "scikit-learn", "predicted"),
    "evaluate": _command(f"evaluate {RUN} data", "scikit-learn", "evaluated"),
    "review": _command(f"review {EXPERIMENT} --to out.csv", "scikit-learn, 5 folds", "reviewed"),
    "adapt": _command(f"adapt {RUN} data/site-0 --to out", "scikit-learn, 5 folds", "adapted"),
    "search": _command(f"search {RUN} data boat", "open_clip and FAISS", "searched"),
    "label": Row("quorate label --next", _first_batch, "scikit-learn", _alternative("doubtful")),
    "compare": Row("quorate compare", _compared),
    "audit": _command(f"audit {RUN}"),
    "runs": _command("runs"),
    "demo": Row("quorate demo, empty cache", _first_demo, needs_tower=True),
    "first-check": Row("quorate check, empty cache", _first_check, needs_tower=True),
    "predict-new": _command_on_new_files("predict", RUN, "new"),
    "encode": _command_on_new_files("encode", SIGLIP),
    "export": replace(_command(f"export {RUN} --to out"), needs_tower=True),
    "http-one": _request("POST /predict", "/predict", _jpeg),
    "http-batch": _request(f"POST …/infer, {NEW_PICTURES} images", f"/v2/models/{RUN}/infer", _batch),
    "up": Row("quorate up, until it is ready", sites.coordinator_ready),
    "join": Row("quorate join, until the site is online", sites.site_online),
    "sites": Row("quorate submit, to version 1", sites.first_model),
    "python-load": Row("quorate.load", _python(lambda: partial(quorate.load, RUN)), needs_tower=True),
    "python-one": _new_pictures(1),
    "python-batch": _new_pictures(NEW_PICTURES),
    "python-cached": Row(
        "Result.predict, all cached",
        _python(lambda: partial(quorate.load(RUN).predict, sorted(Path("data").rglob("*.png")))),
        "scikit-learn",
        _python(_stored_features),
    ),
    "python-train": Row("quorate.train", _trained_in_python, "scikit-learn", _python(lambda: alternatives.tuned)),
    "python-evaluate": Row(
        "quorate.evaluate",
        _python(lambda: partial(quorate.evaluate, quorate.load(RUN), "data")),
        "scikit-learn",
        _python(lambda: alternatives.evaluated),
    ),
    "python-search": Row(
        "Archive.search",
        _python(lambda: _on_new_texts(quorate.load(RUN).archive("data").search)),
        "open_clip and FAISS",
        _python(lambda: _on_new_texts(alternatives.searcher())),
    ),
}
"""Python's rows come last, because they would raise the peak memory of later commands."""
