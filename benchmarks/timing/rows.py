"""The rows of the table. Commands are timed once, with the start of their process. Other rows are warm medians."""

import base64
import io
import json
import os
import statistics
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
import numpy as np
from PIL import Image

import quorate
from benchmarks.timing import alternatives, sites
from benchmarks.timing.sets import ALTERNATIVE, EXPERIMENT, QUORATE, RUN, Measured, Set

Measure = Callable[[Set], Measured]
Call = Callable[[], object]

REPEAT_S = 1.0
BATCH = 16
"""The most images that the server takes in a request."""


@dataclass(frozen=True)
class Row:
    """call: what the user types. alternative, theirs: the name and the measure of the best simple one, if any.

    reads_set: its time depends on the size of the set. Other rows are measured only on the first one.
    """

    call: str
    ours: Measure
    alternative: str = ""
    theirs: Measure | None = None
    reads_set: bool = True


def _trained(data: Set) -> Measured:
    data.forget("runs", ".quorate")
    measured = data.execute(*QUORATE, "run", EXPERIMENT, "--name", RUN)
    report = json.loads((data.folder / "runs" / RUN / "report.json").read_text(encoding="utf-8"))
    if report["encodes"]:
        raise click.ClickException(f"the run encoded images, so it missed the made-up features in {data.folder}")
    traffic = (report["bytes_up"] + report["bytes_down"]) / 1e9
    accuracy = 100 * report["benefit"]["mean"]["joint"]
    return replace(measured, note=f"{accuracy:.1f} %, {measured.note}, traffic {traffic:.2f} GB")


def _tuned(data: Set) -> Measured:
    measured = data.execute(*ALTERNATIVE, "tuned")
    accuracy = (data.folder / alternatives.ACCURACY).read_text(encoding="utf-8")
    return replace(measured, note=f"{accuracy}, {measured.note}")


def _with_models(data: Set) -> Set:
    """The set, once both sides have a trained model."""
    if not (data.folder / "runs" / RUN / "report.json").exists():
        _trained(data)
    if not (data.folder / alternatives.MODEL).exists():
        _tuned(data)
    return data


def _command(words: str, alternative: str = "", function: str = "") -> Row:
    """A command, which may write to `out` or `out.*`. function: of `alternatives`."""

    def timed(command: tuple[str, ...], data: Set) -> Measured:
        _with_models(data).forget("out", *(file.name for file in data.folder.glob("out.*")))
        return Measured(data.execute(*command).seconds)

    theirs = partial(timed, (*ALTERNATIVE, function)) if function else None
    return Row(f"quorate {words.split(maxsplit=1)[0]}", partial(timed, (*QUORATE, *words.split())), alternative, theirs)


def _median(call: Call) -> Measured:
    """Of the calls within REPEAT_S after the first one, and of at least one."""
    call()
    seconds = list[float]()
    while sum(seconds) < REPEAT_S:
        began = time.perf_counter()
        call()
        seconds.append(time.perf_counter() - began)
    return Measured(statistics.median(seconds))


def _python(prepare: Callable[[], Call]) -> Measure:
    """prepare: returns the call, and is not timed."""

    def timed(data: Set) -> Measured:
        with chdir(_with_models(data).folder), mock.patch.dict(os.environ, data.environment):
            return _median(prepare())

    return timed


def _picture() -> Image.Image:
    """One that no cache has."""
    return Image.fromarray(np.random.default_rng().integers(256, size=(256, 256, 3), dtype=np.uint8))


def _on_new_pictures(classify: Callable[[list[Image.Image]], object], count: int) -> Call:
    return lambda: classify([_picture() for _ in range(count)])


def _on_new_texts(search: Callable[[str], object]) -> Call:
    return lambda: search(f"boat {time.time_ns()}")


def _new_pictures(count: int) -> Row:
    ours = _python(lambda: _on_new_pictures(quorate.load(RUN).predict, count))
    theirs = _python(lambda: _on_new_pictures(alternatives.classifier(), count))
    return Row(f"Result.predict, {count} new", ours, "open_clip", theirs, reads_set=False)


def _stored_features() -> Call:
    model = alternatives.model()
    return lambda: model.predict(alternatives.features())


def _jpeg() -> bytes:
    file = io.BytesIO()
    _picture().save(file, "JPEG")
    return file.getvalue()


def _batch() -> bytes:
    files = [base64.b64encode(_jpeg()).decode() for _ in range(BATCH)]
    return json.dumps({"inputs": [{"name": "image", "datatype": "BYTES", "shape": [BATCH], "data": files}]}).encode()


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
    return Row(call, ours, "open_clip in Starlette", partial(timed, (*ALTERNATIVE, "served")), reads_set=False)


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
    "export": replace(_command(f"export {RUN} --to out"), reads_set=False),
    "http-one": _request("POST /predict", "/predict", _jpeg),
    "http-batch": _request(f"POST …/infer, {BATCH} images", f"/v2/models/{RUN}/infer", _batch),
    "sites": Row("quorate submit, to version 1", sites.first_model),
    "python-load": Row("quorate.load", _python(lambda: partial(quorate.load, RUN)), reads_set=False),
    "python-one": _new_pictures(1),
    "python-batch": _new_pictures(BATCH),
    "python-cached": Row(
        "Result.predict, all cached",
        _python(lambda: partial(quorate.load(RUN).predict, sorted(Path("data").rglob("*.png")))),
        "scikit-learn",
        _python(_stored_features),
    ),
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
