"""`quorate.compare`: of runs that exist, or of methods that it runs first."""

from collections.abc import Iterable, Mapping, Sequence
from numbers import Integral
from pathlib import Path
from typing import Any

from quorate.api.comparison import Comparison
from quorate.api.functions import Source, as_yaml_value, document_of
from quorate.api.hints import python_hints
from quorate.api.result import Result
from quorate.infra import logs
from quorate.infra.settings import require_extra
from quorate.orchestrator.storage.journal import read_journal
from quorate.orchestrator.storage.model_lookup import Wanted
from quorate.reports import comparison
from quorate.schemas.errors import ConfigError
from quorate.use.result_lookup import find_result

Run = str | Path | Result
Method = str | type | Mapping[str, Any]


@python_hints()
def compare(
    runs: Run | Iterable[Run] | Source,
    *,
    methods: Method | Iterable[Method] | None = None,
    seeds: int | Iterable[int] | None = None,
    verbose: int = True,
    **changes: Any,
) -> Comparison:
    """Compare methods on an experiment, or else runs that exist. Those that differ only in their seed are summed up.

    runs: results, or runs by their names or folders. With `methods`, it is an experiment, as for `run`.
    methods: names, classes, or dicts such as `{"name": "fedprox", "params": {"mu": 0.1}}`. Each runs with each seed.
    All get the same owners, test images and round rule. The differences are those from the first.
    seeds: how many, by default 3; or the seeds themselves. verbose, changes: as for `run`.

    The same call continues after an interruption. It repeats a finished run only if its experiment, its images or the
    code of a plugin have changed. Raises ConfigError, also if scipy is missing, and with `methods` what `run` raises.
    """
    logs.set_up_library()
    require_extra("a comparison", "scipy")
    if methods is not None:
        folders = {folder.name: folder for folder in _run_methods(runs, methods, seeds, verbose, changes)}
    elif seeds is not None or changes or isinstance(runs, Mapping):
        raise ConfigError("an experiment, its seeds and its changes need `methods`", hint="pass methods=[...]")
    else:
        folders = _folders(runs)
    journals = {name: read_journal(folder) for name, folder in folders.items()}
    return Comparison(comparison.compare(journals), journals)


def _run_methods(experiment: Any, methods: Any, seeds: Any, verbose: int, changes: Mapping[str, Any]) -> list[Path]:
    from quorate.compute.standard_settings import standard_settings  # noqa: PLC0415
    from quorate.orchestrator.launching import trials  # noqa: PLC0415

    if twice := next((key for key in ("method", "seed") if key in changes), None):
        raise ConfigError(f"a comparison takes `{twice}s` in place of `{twice}`")
    several = as_yaml_value([methods] if isinstance(methods, str | type | Mapping) else methods)
    chosen = _seeds(trials.SEEDS if seeds is None else seeds)
    with standard_settings():
        planned = trials.plan_trials(*document_of(experiment, None, changes), several, chosen)
        return trials.run_trials(planned, quiet=not verbose, verbose=verbose == 2)


def _seeds(seeds: object) -> Sequence[int]:
    if isinstance(seeds, Integral):
        return range(int(seeds))
    found = as_yaml_value(seeds)
    if not (isinstance(found, list) and all(isinstance(seed, int) for seed in found)):
        raise ConfigError("seeds is a number, such as 3, or a list of seeds, such as [0, 3, 7]")
    return found


def _folders(runs: Any) -> dict[str, Path]:
    """The folder of each run, by its name."""
    several = [runs] if isinstance(runs, str | Path | Result) else runs
    results = [run if isinstance(run, Result) else _load(run) for run in several]
    if not results:
        raise ConfigError("there is nothing to compare", hint="name at least one run")
    if any(result.is_best for result in results):
        raise ConfigError("a comparison is of last versions", hint="pass the results without .best")
    folders: dict[str, Path] = {}
    for result in results:
        if (first := folders.setdefault(result.details.run, result.folder)).resolve() != result.folder.resolve():
            raise ConfigError(
                f"{first} and {result.folder} are both called {result.name}", hint="give each run its own name"
            )
    return folders


def _load(run: str | Path) -> Result:
    return Result(find_result(Wanted(str(run)), needs_run=True).file)
