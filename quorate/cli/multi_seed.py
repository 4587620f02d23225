"""`quorate run --seeds`: one run per seed, and a comparison of them all.

The runs are called `<name>-s<seed>`. If one fails, the others still run. The same command continues, and tries again
what has failed.
"""

import re
from collections import defaultdict
from collections.abc import Mapping, Sequence
from pathlib import Path

from quorate.cli.compare import compare_runs
from quorate.infra.disk.file_status import exists
from quorate.infra.formats.yaml_files import read_mapping
from quorate.infra.settings import require_extra
from quorate.infra.terminal.formatting import echo, listed, print_error, stdout
from quorate.orchestrator.experiment.loader import normalised, plan, resolve_file
from quorate.orchestrator.experiment.refused_changes import refusal
from quorate.orchestrator.launching import launcher, run_names
from quorate.orchestrator.launching.trials import MAX_SEEDS
from quorate.orchestrator.storage import keys
from quorate.orchestrator.storage.journal import read_short_names
from quorate.orchestrator.storage.more_versions import is_extension
from quorate.orchestrator.storage.places import in_project
from quorate.orchestrator.storage.run_folder import FOLDER, read_report
from quorate.reports import run_document
from quorate.reports.screen import screen
from quorate.schemas.advice import Command, Flag
from quorate.schemas.errors import ConfigError, QuorateError
from quorate.schemas.experiment import Experiment
from quorate.schemas.from_events.short_names import shortened
from quorate.schemas.migrations import experiments
from quorate.schemas.validation_errors import parse

_WORRY_LINES = 6
_FIGURE = re.compile(r"(?<![\w-])[-+]?\d[\d.,]*")
"""A number that is not part of a name such as `north-0`."""


def run_seeds(
    path: Path, seeds: str, *, name: str | None, as_json: bool, overrides: tuple[str, ...], verbose: bool = False
) -> int:
    """Run every seed and print the comparison; the highest exit code of all.

    Prints what goes wrong with a single seed. Raises ConfigError, DataError for what would go wrong with all of them.
    """
    require_extra("--seeds", "scipy")
    resolved = {seed: resolve_file(path, (*overrides, f"seed={seed}")) for seed in parse_seeds(seeds)}
    experiments = {seed: found.experiment for seed, found in resolved.items()}
    names = {seed: keys.valid_run_name(f"{name or e.name}-s{seed}") for seed, e in experiments.items()}
    for seed, experiment in experiments.items():
        _refuse_other_experiment(experiment, FOLDER / run_names.last_attempt(names[seed]))
    first = next(iter(resolved.values()))
    plan(first.experiment)  # conflicts come first
    first.announce()
    codes: list[int] = []
    for seed, experiment in experiments.items():
        try:
            codes.append(_run_seed(experiment, names[seed], quiet=as_json, verbose=verbose))
        except (QuorateError, OSError) as e:
            codes.append(e.exit_code if isinstance(e, QuorateError) else 1)
            if codes == [2]:
                raise  # a mistake of the user, which every seed would meet
            print_error(f"{names[seed]}: {e}")
    last = map(run_names.last_attempt, names.values())
    if ended := [n for n in last if exists(FOLDER / n / "report.json")]:
        compare_runs(ended, as_json=as_json)
        if not as_json:
            print_worries(ended)
    return max(codes)


def print_worries(runs: Sequence[str]) -> None:
    """Print each worry once, with its runs unless all have it. It goes to stderr, so stdout has only the comparison."""
    having = defaultdict[str, dict[str, str]](dict)
    for run in runs:
        report = shortened(read_report(FOLDER / run / "report.json"), read_short_names(FOLDER / run))
        for worry in run_document.worries(report):
            having[_FIGURE.sub("", worry)].setdefault(run, worry)
    worries = [_merged(own, len(runs)) for own in having.values()]
    if lines := screen([], worries, [], stdout().width, Command("report", "RUN", Flag("verbose")), height=_WORRY_LINES):
        echo("\n".join(["", *lines]), err=True)


def _merged(worries: Mapping[str, str], count: int) -> str:
    """One sentence for the same worry of some of `count` runs, whose figures may differ."""
    (first, text), *others = worries.items()
    text += f" (figures of {first})" if any(other != text for _, other in others) else ""
    return text if len(worries) == count else f"{listed(list(worries), 3)}: {text}"


def parse_seeds(text: str) -> tuple[int, ...]:
    """The seeds of `0..4` (both ends included), `0,3,7` or a mixture. Raises ConfigError."""
    numbers: list[int] = []
    for part in text.split(","):
        ends = re.fullmatch(r"\s*(\d{1,16})(?:\.\.(\d{1,16}))?\s*", part, flags=re.ASCII)
        if ends is None:
            raise ConfigError(f"--seeds {text[:60]!r} is not a list of seeds", hint="write 0..4, or 0,3,7")
        first, last = int(ends[1]), int(ends[2] or ends[1])
        if not first <= last < first + MAX_SEEDS or len(numbers) > MAX_SEEDS:
            raise ConfigError(f"--seeds {text[:60]!r}: write the lower seed first, and at most {MAX_SEEDS} seeds")
        numbers += range(first, last + 1)
    if len(set(numbers)) < len(numbers):
        raise ConfigError(f"--seeds {text[:60]!r} names a seed twice")
    return tuple(numbers)


def _refuse_other_experiment(experiment: Experiment, folder: Path) -> None:
    """Raises ConfigError if the folder has the result of another experiment. A failed one may have been changed."""
    known = _known(folder)
    known = known and in_project(known, experiment)
    if known is not None and known != normalised(experiment.continuing(known)) and _is_done(experiment, folder):
        if known.privacy:
            raise refusal(folder.name, known, experiment, read_report(folder / "report.json").privacy)
        raise ConfigError(f"{folder} belongs to another experiment", hint="choose another --name, or move it away")


def _known(folder: Path) -> Experiment | None:
    """The experiment whose result is in a folder."""
    path = folder / "experiment.yaml"
    return normalised(parse(Experiment, experiments.stored(read_mapping(path)), str(path))) if exists(path) else None


def _is_done(experiment: Experiment, folder: Path) -> bool:
    """Whether the run in a folder has finished, and the experiment gives it no more versions."""
    if not exists(folder / "report.json") or read_report(folder / "report.json").status != "finished":
        return False
    known = _known(folder)
    return known is None or not is_extension(in_project(known, experiment), experiment.continuing(known))


def _run_seed(experiment: Experiment, name: str, *, quiet: bool, verbose: bool) -> int:
    """Run one seed, unless it has finished already; the exit code."""
    if _is_done(experiment, FOLDER / run_names.last_attempt(name)):
        return 0
    report, _ = launcher.launch(experiment, name=name, quiet=quiet, verbose=verbose)
    if report.status == "finished":
        return 0
    print_error(f"{report.run} {report.status}: {shortened(report.reason, read_short_names(FOLDER / report.run))}")
    return 1
