"""Runs the load.py of exports in a Python that has torch and open_clip, but neither Quorate nor transformers.

One process runs them all, because importing open_clip takes seconds. Its locale is C, and its console has cp1252.
"""

import atexit
import functools
import gc
import io
import json
import os
import runpy
import subprocess
import sys
from contextlib import chdir, redirect_stderr, redirect_stdout
from pathlib import Path
from typing import NamedTuple


class Ended(NamedTuple):
    """probabilities: by class, of all images in one batch; only if they were asked for."""

    code: int | str | None
    out: str
    err: str
    probabilities: list[dict[str, float]]


def run_script(script, *arguments, cwd, in_one_batch=False):
    """As `python SCRIPT ARGUMENTS`."""
    process = _process()
    print(json.dumps([list(map(str, (script, *arguments))), str(cwd), in_one_batch]), file=process.stdin, flush=True)
    line = process.stdout.readline()
    if not line:
        _process.cache_clear()
    assert line, f"{script} has crashed"
    return Ended(*json.loads(line))


@functools.cache
def _process():
    command = [sys.executable, "-I", "-X", "utf8=0", __file__]
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "text": True}
    process = subprocess.Popen(command, env=os.environ | {"LC_ALL": "C"}, **pipes)
    for step in (process.stdin.close, process.stdout.close, process.wait, process.kill):
        atexit.register(step)
    return process


class _Nowhere:
    def find_spec(self, name, path=None, target=None):
        if name.partition(".")[0] in ("quorate", "transformers"):
            raise ModuleNotFoundError(name)


def _run(argv, in_one_batch):
    out, err = (io.TextIOWrapper(io.BytesIO(), encoding="cp1252", write_through=True) for _ in range(2))
    sys.argv, code, probabilities = argv, 0, []
    with redirect_stdout(out), redirect_stderr(err):
        try:
            names = runpy.run_path(argv[0], run_name="__main__")
            probabilities = _of_one_batch(Path(argv[0]), names) if in_one_batch else []
        except SystemExit as e:
            code = e.code
    return Ended(code, *(stream.buffer.getvalue().decode("cp1252") for stream in (out, err)), probabilities)


def _of_one_batch(script, names):
    torch = names["torch"]
    with torch.no_grad():
        batch = torch.stack([names["preprocess"](names["decode"](path.read_bytes())) for path in names["images"]])
        if "raw features ->" in script.read_text(encoding="utf-8"):  # a model inside the image tower takes the images
            batch = names["encode"](names["clip"], batch, names["config"]["inner_block_numbers"])
        return [dict(zip(names["classes"], row, strict=True)) for row in names["adapter"](batch).tolist()]


def _serve():
    sys.meta_path.insert(0, _Nowhere())
    gc.disable()
    import open_clip  # noqa: F401

    gc.freeze()
    gc.enable()
    for line in sys.stdin:
        argv, cwd, in_one_batch = json.loads(line)
        before = sys.path[:], sys.meta_path[:]
        with chdir(cwd):
            print(json.dumps(_run(argv, in_one_batch)), flush=True)
        sys.path[:], sys.meta_path[:] = before
        for name in [name for name in sys.modules if name.startswith(("export_", "decoding", "encoder", "towers"))]:
            del sys.modules[name]


if __name__ == "__main__":
    _serve()
