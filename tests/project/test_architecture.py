"""The import rules of docs/reference/architecture.md, checked on the text of every module, and once in a fresh process.

Names are written without `quorate.`, which they all begin with.

The rules work on (module, source) pairs, so that each rule is shown to catch what it forbids.
"""

import ast
import functools
import json
import os
import re
import subprocess
import sys
from collections.abc import Callable, Iterator
from pathlib import Path
from random import Random

import pytest
from PIL import Image

import quorate
from quorate.orchestrator.experiment.plugin_list import FAMILIES
from tests.support.sources import product_files
from tests.support.state_writes import state_writes

ROOT = Path(__file__).parents[2]
ORDER = (
    "schemas", "infra", "compute", "pixels", "models", "data", "learning", "protection", "workers",
    "orchestrator", "reports", "status", "discovery", "use", "api", "cli",
)  # fmt: skip
"""The layers. A package may import itself and what stands left of it."""

BESIDE = {"__init__", "__main__", "plugin"}
"""The entry points, which are in no layer."""

FROM_WORKERS = {
    "engine.effects.inbox": {"execution.site"},
    "experiment.capacity": {"execution.site_result"},
    "experiment.estimate": {"execution.private_state"},
    "experiment.preflight": {"execution.run_data"},
    "launching._corrected_labels": {"execution.run_data"},
    "launching.launcher": {"execution.freed_memory", "execution.worker"},
    "storage._deletion": {"governance._run_files", "governance.kept_results"},
    "storage.kept_versions": {"governance.kept_results"},
    "storage.model_lookup": {"governance.kept_results", "governance.site_file"},
    "storage.trimming": {"governance._run_files", "governance.kept_results"},
}
"""All that the orchestrator imports of the workers: shared constants, a site's files, and the worker of a run in one
process. Otherwise the two only exchange messages, so this list should not grow."""

STEPS = ("twins", "reading", "options", "propose", "check", "decision", "show")
"""The same for the parts of `discovery`."""

FOLDERS: dict[str, tuple[str, ...]] = {
    "aggregators": (),
    "selectors": (),
    "storage": (),
    "monitoring": (),
    "experiment": ("storage",),
    "simulation": ("experiment",),
    "engine": ("experiment", "simulation", "storage"),
    "outcome": ("storage",),
    "audit": ("storage",),
    "run": ("experiment", "engine", "monitoring", "outcome", "storage"),
    "launching": ("experiment", "monitoring", "run", "storage"),
    "service": ("experiment", "launching", "monitoring", "run", "storage"),
}
"""What each part of the orchestrator may import of the others."""

SERVERS = ("use.serving", "use.labelling.routes")

HOMES = {
    **dict.fromkeys(("celery", "kombu", "billiard", "flower", "tornado", "redis", "minio"), ("infra",)),
    **dict.fromkeys(("torch", "torchvision", "safetensors"), ORDER[2:]),
    "open_clip": ("models",),
    "datasets": ("data.datasets",),
    **dict.fromkeys(("starlette", "uvicorn", "python_multipart"), SERVERS),
}
"""Libraries that only some packages may import."""

LONGEST_MODULE = 600  # lines
LONGEST_FUNCTION = 40  # statements, so that writing one on each line costs nothing

CORE = "orchestrator.engine.core"
PURE = (
    CORE, "schemas", "infra.timer_queue", "infra.terminal.formatting", "protection.choice", "protection.demands",
    "protection.label_rules", "orchestrator.experiment.straggler_policy",
    "__future__", "abc", "bisect", "collections", "dataclasses", "enum", "functools", "itertools", "math", "random",
    "statistics", "typing",
)  # fmt: skip
"""All that the engine's core may import. It has no store, clock, journal or torch."""

Sources = dict[str, str]


@functools.cache
def _sources() -> Sources:
    return {name: file.read_text() for name, file in product_files().items() if name.partition(".")[0] in ORDER}


@functools.cache
def _nodes(source: str) -> list[ast.stmt]:
    """The imports and functions of a module, which is all that the rules look at."""
    kinds = ast.Import | ast.ImportFrom | ast.FunctionDef | ast.AsyncFunctionDef
    return [node for node in _nested(ast.parse(source)) if isinstance(node, kinds)]


def _nested(node: ast.AST) -> Iterator[ast.AST]:
    """The statements below a node, at any depth. Unlike `ast.walk`, it does not enter expressions."""
    for block in ("body", "orelse", "finalbody", "handlers", "cases"):
        for inner in getattr(node, block, ()):
            if isinstance(inner, ast.stmt):
                yield inner
            yield from _nested(inner)


@functools.cache
def _imports(source: str) -> list[tuple[str, bool]]:
    """(imported dotted name, whether it is imported at import time) of a module; relative imports as they are."""
    functions = [range(f.lineno, f.end_lineno + 1) for f in _nodes(source) if isinstance(f, ast.FunctionDef)]
    found = []
    for node in _nodes(source):
        is_at_top = not any(node.lineno in lines for lines in functions)
        if isinstance(node, ast.Import):
            found += [(alias.name.removeprefix("quorate."), is_at_top) for alias in node.names]
        if isinstance(node, ast.ImportFrom):
            module = "." * node.level + (node.module or "").removeprefix("quorate.")
            found.append((module, is_at_top))
            found += [(f"{module}.{alias.name}".removeprefix("quorate."), is_at_top) for alias in node.names]
    return found


def leftwards(module: str, source: str) -> list[str]:
    """Imports of a package further to the right or of what lies above all, and relative ones, which hide their aim."""
    own = ORDER.index(module.partition(".")[0])
    above = {*ORDER[own + 1 :], "plugin"}
    names = {name for name, _ in _imports(source)}
    found = [n for n in sorted(names) if n.startswith(".") or n.split(".")[0] in above]
    return found + [name for name in _of_the_api(source) if name != "__version__"]


def _of_the_api(source: str) -> list[str]:
    """The names that a module takes from `quorate` itself and that are not its modules."""
    found = []
    for node in ast.walk(ast.parse(source)) if re.search(r"import quorate\b(?!\.)|from quorate ", source) else ():
        match node:
            case ast.ImportFrom(module="quorate"):
                found += [alias.name for alias in node.names]
            case ast.Attribute(value=ast.Name(id="quorate")):
                found.append(node.attr)
    return [name for name in found if name in quorate.__all__]


def without_servers(module: str, source: str) -> list[str]:
    """Imports of the queue or of a store below the workers."""
    if module.partition(".")[0] not in ORDER[ORDER.index("compute") : ORDER.index("workers")]:
        return []
    servers = ("infra.queues", "infra.object_store", "infra.state_store")
    return sorted({name for name, _ in _imports(source) if _within(name, servers)})


def between_folders(module: str, source: str) -> list[str]:
    """Imports between parts of the orchestrator that FOLDERS does not allow."""
    own, names = _part(module), {name for name, _ in _imports(source)}
    if not own:
        return []
    return [n for n in sorted(names) if _part(n) and _part(n) not in (own, *FOLDERS[own])]


def _part(name: str) -> str:
    """The folder or file of the orchestrator that a dotted name is in."""
    top, _, rest = name.partition(".")
    return rest.partition(".")[0] if top == "orchestrator" else ""


def engine_inside(module: str, source: str) -> list[str]:
    """Imports of the engine from outside of the orchestrator."""
    if _within(module, ("orchestrator",)):
        return []
    return sorted({name for name, _ in _imports(source) if _within(name, ("orchestrator.engine",))})


def step_by_step(module: str, source: str) -> list[str]:
    """Imports of a later one of the STEPS."""
    return _against(tuple(f"discovery.{step}" for step in STEPS), module, source)


def _against(order: tuple[str, ...], module: str, source: str) -> list[str]:
    names = sorted({name for name, _ in _imports(source)})
    later = [order[i + 1 :] for i, folder in enumerate(order) if _within(module, (folder,))]
    return [n for folders in later for n in names if _within(n, folders)]


def at_home(module: str, source: str) -> list[str]:
    """Imports of a library outside the packages that may."""
    names = {name for name, _ in _imports(source)}
    return [n for n in sorted(names) if not _within(module, HOMES.get(n.split(".")[0], (module,)))]


def lazily(module: str, source: str) -> list[str]:
    """open_clip at import time: it takes seconds, and the orchestrator loads every method."""
    return [n for n, top in _imports(source) if top and n.split(".")[0] == "open_clip"]


def alone(module: str, source: str) -> list[str]:
    """Imports of another plugin of the same family. A module that begins with `_` is shared mechanics, no plugin."""
    family = module.rpartition(".")[0]
    if f"quorate.{family}" not in FAMILIES.values():
        return []
    siblings = [n.removeprefix(f"{family}.").split(".")[0] for n, _ in _imports(source) if n.startswith(f"{family}.")]
    return [s for s in siblings if not s.startswith("_") and s != module.rpartition(".")[2]]


def short(module: str, source: str) -> list[str]:
    """Modules with too many lines, and functions with too many statements."""
    too_long = [module] if len(source.splitlines()) > LONGEST_MODULE else []
    for node in _nodes(source):
        if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef) and _statements(node) > LONGEST_FUNCTION:
            too_long.append(f"{module}.{node.name}")
    return too_long


def _statements(function: ast.FunctionDef | ast.AsyncFunctionDef) -> int:
    """The number of statements in a function, at any depth and without its docstring."""
    return len(list(_nested(function))) - bool(ast.get_docstring(function))


def synchronous(module: str, source: str) -> list[str]:
    """`async def`: asynchronous is the protocol, not the code. Only two web frameworks need it."""
    if _within(module, (*SERVERS, "infra.queues.celery_flower")):
        return []
    return [f"{module}.{n.name}" for n in _nodes(source) if isinstance(n, ast.AsyncFunctionDef)]


def unreadable_is_not_absent(module: str, source: str) -> list[str]:
    """Methods of `Path` that hide errors. Use `infra.disk.file_status`, or `os.path` to ignore errors."""
    method = "(exists|is_dir|is_file)"
    calls = re.finditer(rf"\.((?<!job\.)(?<!self\.)(?<!entry\.){method}\(\)|(?<=Path\.){method})", source)
    return [call[0] for call in calls]  # a job of the service and an entry of `os.scandir` are not paths


def pure_core(module: str, source: str) -> list[str]:
    """Imports with which the engine's core could reach the outside."""
    names = {name for name, _ in _imports(source)} if _within(module, (CORE,)) else set()
    return sorted(name for name in names if not _within(name, PURE))


def single_writer(module: str, source: str) -> list[str]:
    """Changes to the state of a run outside of `apply`, and uses of `apply` outside of the loop."""
    is_writer = _within(module, (f"{CORE}.apply", f"{CORE}.ledger"))  # only the writers call the ledger's
    if is_writer or not _within(module, ("orchestrator.engine", "orchestrator.run")):
        return []
    allowed = {f"{CORE}.apply", f"{CORE}.apply.apply"} if module == "orchestrator.engine.loop" else set()
    imports = {name for name, _ in _imports(source) if _within(name, (f"{CORE}.apply",))}
    return sorted(imports - allowed) + state_writes(source, is_state_class=module == f"{CORE}.state")


def modes_plugged_in(module: str, source: str) -> list[str]:
    """Imports of a single mode, and the names of modes in the core."""
    package = "orchestrator.engine.modes"
    modes = _modules_in(package)
    homes = tuple(f"{package}.{mode}" for mode in modes)
    imports = [name for name, _ in _imports(source) if _within(name, homes)]
    names = "|".join(name.replace("_", "_?") for name in (*modes, "joint_start"))
    return imports + (re.findall(names, source, re.IGNORECASE) if _within(module, (CORE,)) else [])


@functools.cache
def _modules_in(package: str) -> list[str]:
    return [name.rpartition(".")[2] for name in _sources() if name.startswith(f"{package}.")]


def values_not_wording(module: str, source: str) -> list[str]:
    """Places where the engine reads a sentence. It decides on the codes of `schemas.causes`."""
    if not _within(module, ("orchestrator.engine",)):
        return []
    text = r"\b\w*(?:reason|words|message|why|excuse|refusal)"
    reading = rf"{text}\.(?:startswith|endswith|removeprefix|removesuffix|partition)\(|{text} [=!]= |^import re$"
    return re.findall(reading, source, re.MULTILINE)


@functools.cache
def _within(module: str, homes: tuple[str, ...]) -> bool:
    return any(f"{module}.".startswith(f"{home}.") for home in homes)


Rule = Callable[[str, str], list[str]]
RULES: tuple[Rule, ...] = (
    leftwards,
    between_folders,
    engine_inside,
    without_servers,
    step_by_step,
    at_home,
    lazily,
    alone,
    short,
    synchronous,
    unreadable_is_not_absent,
    pure_core,
    single_writer,
    modes_plugged_in,
    values_not_wording,
)


@pytest.mark.parametrize("rule", RULES, ids=lambda rule: rule.__name__)
def test_every_module_keeps_the_rule(rule: Rule) -> None:
    sources = _sources()
    assert {m.split(".")[0] for m in sources} == set(ORDER)
    assert {module: found for module, source in sources.items() if (found := rule(module, source))} == {}


@pytest.mark.parametrize(
    ("rule", "module", "source"),
    [
        (leftwards, "schemas.base", "import quorate.infra.object_store.blobs"),
        (leftwards, "infra.object_store.blobs", "def f():\n    from quorate.compute.tensors import pack"),
        (leftwards, "workers.execution.worker", "from quorate.orchestrator import keys"),
        (leftwards, "workers.execution.worker", "from . import tensors"),
        (between_folders, "orchestrator.outcome.summary", "from quorate.orchestrator.engine import loop"),
        (between_folders, "orchestrator.engine.loop", "def f():\n    from quorate.orchestrator.run import execute"),
        (leftwards, "models._base", "from quorate.data.images import Images"),
        (leftwards, "pixels.decoding", "from quorate import models"),
        (leftwards, "learning.method", "from quorate.workers.execution import worker"),
        (leftwards, "orchestrator.run", "def f():\n    from quorate.reports import run_screen"),
        (leftwards, "learning.method", "from quorate import run"),
        (leftwards, "schemas.base", "import quorate\nquorate.run()"),
        (leftwards, "infra.runtime", "from quorate.plugin import Method"),
        (without_servers, "learning.method", "from quorate.infra.queues.celery_bus import CeleryBus"),
        (engine_inside, "cli.run", "from quorate.orchestrator.engine import loop"),
        (engine_inside, "status.snapshot", "from quorate.orchestrator import engine"),
        (step_by_step, "discovery.propose.search", "import quorate.discovery.check.doubts"),
        (step_by_step, "discovery.check.trial", "from quorate.discovery import show"),
        (at_home, "workers.execution.worker", "import redis"),
        (at_home, "orchestrator.engine.publisher", "def f():\n    from celery import Celery"),
        (at_home, "orchestrator.engine.publisher", "from kombu.exceptions import OperationalError"),
        (at_home, "orchestrator.run", "import minio.error"),
        (at_home, "infra.object_store.blobs", "import torch"),
        (at_home, "schemas.base", "from torch.nn import Module"),
        (at_home, "data.encoding.features", "def f():\n    import open_clip"),
        (at_home, "models_of_mine", "def f():\n    import open_clip"),
        (lazily, "models.tiny", "import open_clip"),
        (lazily, "models.tiny", "class A:\n    from open_clip import create_model"),
        (alone, "learning.methods.fedclip", "from quorate.learning.methods import fedavg"),
        (alone, "learning.methods.fedclip", "from quorate.learning.methods.fedavg import FedAvg"),
        (alone, "orchestrator.selectors.uniform", "def f():\n    import quorate.orchestrator.selectors.oort"),
        (short, "infra.object_store.blobs", "a = 1\n" * 601),
        (short, "infra.object_store.blobs", "def f():\n" + "    a = 1\n" * 41),
        (short, "infra.object_store.blobs", "def f():\n    if a:\n        " + "a = 1; " * 40),
        (short, "infra.object_store.blobs", "class A:\n    async def f(self):\n" + "        a = 1\n" * 41),
        (short, "infra.object_store.blobs", "def f():\n    try: pass\n    except A: " + "a = 1; " * 39),
        (short, "infra.object_store.blobs", "def f():\n    match a:\n        case 1: " + "a = 1; " * 40),
        (synchronous, "infra.object_store.blobs", "async def f(): ..."),
        (unreadable_is_not_absent, "infra.object_store.blobs", "(root / key).exists()"),
        (unreadable_is_not_absent, "infra.object_store.blobs", "filter(Path.is_dir, owners)"),
        (pure_core, f"{CORE}.owners", "import time"),
        (pure_core, f"{CORE}.owners", "def f():\n    import torch"),
        (pure_core, f"{CORE}.decide.rounds", "from quorate.orchestrator.storage.journal import Journal"),
        (pure_core, f"{CORE}.apply.tasks", "from quorate.orchestrator.engine.effects import publisher"),
        (single_writer, f"{CORE}.decide.rounds", "def f(state):\n    state.stop = None"),
        (single_writer, f"{CORE}.state", "def f(self):\n    self.seq += 1"),
        (single_writer, f"{CORE}.start", "def f(state):\n    start_of(state).answers.clear()"),
        (single_writer, "orchestrator.engine.effects.rounds", "def f(self):\n    del self.state.open['t']"),
        (single_writer, "orchestrator.engine.effects.rounds", "def f(self):\n    self.state.ledger.count([], lost=1)"),
        (single_writer, "orchestrator.engine.modes.a", "def f(state):\n    seen = state.seen\n    seen |= {1}"),
        (single_writer, "orchestrator.engine.modes.a", f"from quorate.{CORE}.apply import apply"),
        (single_writer, "orchestrator.engine.loop", f"from quorate.{CORE}.apply import tasks"),
        (modes_plugged_in, f"{CORE}.owners", "if state.rules.policy.has_same_members: pass"),
        (modes_plugged_in, f"{CORE}.owners", "why = Reason.JOINT_START"),
        (modes_plugged_in, "orchestrator.engine.loop", "from quorate.orchestrator.engine.modes import early_start"),
        (values_not_wording, f"{CORE}.errors", "has_hint = why.endswith(')')"),
        (values_not_wording, "orchestrator.engine.effects.inbox", "is_gone = failure.message == 'worker gone'"),
    ],
)
def test_a_rule_catches_what_it_forbids(rule: Rule, module: str, source: str) -> None:
    assert rule(module, source)


@pytest.mark.parametrize(
    ("rule", "module", "source"),
    [
        (
            leftwards,
            "orchestrator.run",
            "import quorate.schemas.base, quorate.infra.object_store.blobs, quorate.compute.tensors",
        ),
        (between_folders, "orchestrator.engine.loop", "from quorate.orchestrator.storage import lease"),
        (engine_inside, "orchestrator.run", "from quorate.orchestrator.engine import loop"),
        (leftwards, "data.encoding.features", "from quorate.models._base import Backbone"),
        (at_home, "infra.state_store.redis_state", "import redis"),
        (at_home, "models._clip", "def f():\n    import open_clip"),
        (lazily, "models._clip", "def f():\n    import open_clip"),
        (alone, "models.tiny", "from quorate.models._clip import FrozenClip"),
        (alone, "workers.execution.worker", "from quorate.learning.methods import fedavg"),
        (single_writer, "orchestrator.engine.effects.rounds", "def f(self, state):\n    self.state = state"),
        (single_writer, f"{CORE}.owners", "def f(state):\n    seen = set(state.seen)\n    seen.add(1)"),
        (short, "infra.object_store.blobs", "a = 1\n" * 600),
        (short, "infra.object_store.blobs", "def f():\n    'A docstring.'\n" + "    a = 1\n" * 40),
        (short, "infra.object_store.blobs", "def f():\n    return [\n" + "        1,\n" * 100 + "    ]"),
    ],
)
def test_a_rule_allows_what_is_right(rule: Rule, module: str, source: str) -> None:
    assert rule(module, source) == []


def test_every_module_is_in_a_layer() -> None:
    assert {name.partition(".")[0] for name in product_files()} == {*ORDER, *BESIDE}


def test_the_orchestrator_imports_only_the_listed_modules_of_the_workers() -> None:
    sources = _sources()
    files = {name for name in sources if _within(name, ("workers",)) and product_files()[name].stem != "__init__"}
    found = {
        (module.removeprefix("orchestrator."), name.removeprefix("workers."))
        for module, source in sources.items()
        for name, _ in _imports(source)
        if _within(module, ("orchestrator",)) and name in files
    }
    assert found == {(module, name) for module, names in FROM_WORKERS.items() for name in names}


@pytest.mark.parametrize("package", ORDER)
def test_a_layer_names_the_one_below_it_and_has_its_line_in_the_map(package: str) -> None:
    below = ORDER[: ORDER.index(package)]
    allowed = f"`{below[-1]}`" if below else "no other package"
    assert f"It may import {allowed}" in " ".join(ast.get_docstring(ast.parse(_sources()[package])).split())
    lines = re.findall(r"(?m)^(?:quorate/)?(\w+)/  ", (ROOT / "docs/reference/architecture.md").read_text())
    assert tuple(reversed(lines)) == ORDER


def test_no_test_file_is_imported() -> None:
    """Not as a plugin either, and not by a program in a string. A file may name its own plugins."""
    named = {
        (path.name, name)
        for folder in ("tests", "benchmarks", "scripts")
        for path in (ROOT / folder).rglob("*.py")
        for name in _test_modules(path.read_text())
        if ROOT / f"{name.replace('.', '/')}.py" != path
    }
    assert named == set(), "move what tests share to tests/support/"


def _test_modules(source: str) -> list[str]:
    return re.findall(r"tests(?<!\wtests)(?:\.\w+)*\.test_\w+", source.replace(" import test_", ".test_"))


def test_the_core_of_the_engine_loads_no_store_clock_journal_or_torch() -> None:
    program = f"import sys, quorate.{CORE}.apply, quorate.{CORE}.decide; print(*sys.modules)"
    ran = subprocess.run([sys.executable, "-c", program], cwd=ROOT, capture_output=True, text=True, check=True)
    loaded = [name.removeprefix("quorate.") for name in ran.stdout.split()]
    stores = ("infra.object_store", "infra.state_store", "infra.queues", "orchestrator.storage")
    assert f"{CORE}.decide.rounds" in loaded
    assert [name for name in loaded if _within(name, (*stores, "infra.clock", "torch"))] == []


FRESH = """
import json, pkgutil, sys
from pathlib import Path
from quorate import infra, schemas
for package in (schemas, infra):
    for found in pkgutil.walk_packages(package.__path__, package.__name__ + "."):
        if not any(part in found.name for part in "celery flower redis s3 .access. .formats._ .local. .sites.".split()):
            __import__(found.name)
HEAVY = ("torch", "torchvision", "open_clip", "celery", "flower", "kombu", "redis", "minio", "numpy", "matplotlib")
loaded = {"contracts": [m for m in HEAVY if m in sys.modules]}

from quorate.cli import app as cli
def command(*arguments):
    sys.argv = ["quorate", *arguments]
    try:
        cli.main()
    except SystemExit as e:
        assert e.code == 0, (arguments, e.code)
    loaded[arguments[0]] = [m for m in HEAVY if m in sys.modules]
command("version")
command("list")
command("runs")
command("report", "done")
command("cache")
loaded["modules"] = len(sys.modules)
command("init", "photos")

import quorate.orchestrator.launching.launcher, quorate.orchestrator.run
from quorate.orchestrator.experiment.loader import plan, read_experiment
made = plan(read_experiment(Path(DEMO)))
from quorate.infra.plugins import names, plugin_class
from quorate.orchestrator.experiment.plugin_list import FAMILIES
loaded["plugins"] = [plugin_class(f, n).__name__ for f in FAMILIES.values() for n in names(f)]
import torch, quorate.learning.layers
quorate.learning.layers.random_linear(2, 2, torch.Generator())
loaded["orchestrator"] = [m for m in ("torch", "sympy", "open_clip", "celery", "redis", "minio") if m in sys.modules]
print(json.dumps(loaded), file=sys.stderr)
"""


def test_contracts_and_looking_commands_are_light_and_the_orchestrator_never_loads_a_backbone(tmp_path: Path) -> None:
    report = tmp_path / "runs" / "done" / "report.json"
    report.parent.mkdir(parents=True)
    report.write_text(json.dumps(REPORT))
    for i in range(12):
        (folder := tmp_path / "photos" / ("cat", "dog")[i % 2]).mkdir(parents=True, exist_ok=True)
        Image.frombytes("L", (300, 300), Random(i).randbytes(300 * 300)).save(folder / f"{i}.jpg")
    program = FRESH.replace("DEMO", repr(str(ROOT / "experiments" / "demo.yaml")))
    ran = subprocess.run(
        [sys.executable, "-c", program],
        cwd=tmp_path,
        env=os.environ | {"PYTHONPATH": str(ROOT), "QUORATE_CACHE": str(tmp_path / "cache")},
        capture_output=True,
        text=True,
        check=False,
    )
    assert ran.returncode == 0, ran.stderr
    loaded = json.loads(ran.stderr.splitlines()[-1])
    for light in ("contracts", "version", "list", "runs", "report", "cache"):
        assert loaded[light] == [], light
    assert loaded["init"] == ["numpy"]  # torch takes several seconds; only icons need it
    assert loaded["modules"] < 875  # all five commands together; torch alone has more
    assert len(loaded["plugins"]) >= 12
    assert loaded["orchestrator"] == ["torch"]
    assert not (tmp_path / ".quorate").exists()  # looking makes no folders


REPORT = {
    "run": "done",
    "status": "finished",
    "version": 0,
    "seconds": 0.0,
    "accuracy": {},
    "bytes_up": 0,
    "bytes_down": 0,
    "wasted_share": 0.0,
    "mean_staleness": 0.0,
    "ledger": {},
    "closed_without": {},
    "encodes": 0,
    "adapter_sha256": "0" * 64,
    "seed": 0,
    "code_version": "0",
    "backbone_fingerprint": "",
}
