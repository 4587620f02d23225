"""The functions of `import quorate` that run experiments and use models. Imports torch only when it is needed."""

import os
import sys
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, ExitStack
from pathlib import Path
from typing import TYPE_CHECKING, Any, Literal

from quorate.api.findings import Findings
from quorate.api.hints import python_hints
from quorate.api.plugin_classes import name_of
from quorate.api.result import Result
from quorate.api.starting_message import print_starting
from quorate.infra import logs, settings
from quorate.infra.formats.yaml_files import Document
from quorate.infra.site_access import coordinator_settings
from quorate.infra.terminal.formatting import plain, print_note
from quorate.infra.terminal.host_commands import spelled
from quorate.orchestrator.experiment.adjustments import Resolved
from quorate.orchestrator.experiment.shipped import shipped
from quorate.orchestrator.service.spool import Spool
from quorate.orchestrator.storage.journal import read_short_names
from quorate.orchestrator.storage.model_lookup import Wanted, with_own_model
from quorate.schemas.errors import ConfigError
from quorate.schemas.experiment import Experiment
from quorate.schemas.from_events.short_names import shortened
from quorate.use.result_lookup import Found, find_result

if TYPE_CHECKING:
    from quorate.api.submitted_run import SubmittedRun
    from quorate.orchestrator.launching.progress import Progress
    from quorate.schemas.scores._scored import Evaluation
    from quorate.schemas.scores.retrieval_evaluation import RetrievalEvaluation
    from quorate.use.open_model import Check, Opened

Source = str | Path | Mapping[str, Any] | Experiment
"""An experiment: a YAML file, the same as a dict, or an Experiment."""


USE_TRAIN = "for datasets in Python, call quorate.train({'north': dataset, 'south': other})"


@python_hints()
def run(
    experiment: Source,
    *,
    name: str | None = None,
    callback: "Callable[[Progress], object] | None" = None,
    verbose: int = True,
    **changes: Any,
) -> Result:
    """Run an experiment to its end, and return its result, which is also written to `runs/NAME`.

    experiment: a YAML file, a dict with the same keys, or the name of one that comes with Quorate, such as "demo".
    name: of the run. With a name, the same call continues a run that was interrupted, and returns the result of one
    that has finished. Without one, each call is a new run, called like the experiment.
    callback: called with a `Progress` when the run has got further, and about once a second in between. An exception
    that it raises ends the run.
    verbose: whether to print the progress on stderr; 2 prints every version and problem.
    changes: replace values of the experiment, e.g. `seed=1`, `method="fedavg"` or `rounds={"versions": 5}`. A dict
    changes only the keys that it has, unless it has a `name`. A plugin's class may stand for its name.

    In the folder of `quorate up --public`, an experiment with `sites` uses that coordinator's servers, unless the
    environment names others.

    Raises ConfigError, DataError, RunFailed (Cancelled), BlobError, StoreError, LeaseLost.
    """
    logs.set_up_library()
    name = None if name is None else str(name)  # numbers are names, too
    path = _path(experiment)
    print_starting(path, changes, quiet=not verbose)
    from quorate.api.submitted_run import finished_result  # noqa: PLC0415
    from quorate.compute.standard_settings import standard_settings  # noqa: PLC0415
    from quorate.orchestrator.experiment.loader import resolve_document  # noqa: PLC0415
    from quorate.orchestrator.launching import launcher  # noqa: PLC0415

    document, base = document_of(experiment, name, changes)
    with standard_settings(), _settings_for(document):
        found = resolve_document(document, base)
        report, folder = launcher.launch(found, name=name, quiet=not verbose, verbose=verbose == 2, callback=callback)
    return finished_result(report, folder)


@python_hints()
def submit(experiment: Source, *, name: str | None = None, **changes: Any) -> "SubmittedRun":
    """Hand an experiment to the coordinator's service in this folder, and return a handle to watch or wait for.

    The arguments are those of `run`. It checks and warns as `quorate submit` does. While the run is unfinished, the
    same call continues it. Raises ConfigError, also if no service runs here, and DataError.
    """
    logs.set_up_library()
    from quorate.api.submitted_run import SubmittedRun  # noqa: PLC0415
    from quorate.api.submitting import hand_over, running_service  # noqa: PLC0415

    name = None if name is None else str(name)
    spool = Spool()
    service = running_service(spool)
    from quorate.compute.standard_settings import standard_settings  # noqa: PLC0415

    with standard_settings(), settings.using(coordinator_settings()):
        handed = hand_over(spool, service, resolved(experiment, name, changes), name)
    print_note(f"run {handed.job.name} {handed.outcome}")
    return SubmittedRun(handed.job.name, handed.warnings)


def _settings_for(document: Document) -> AbstractContextManager[None]:
    """An experiment with sites gets the settings of this folder's coordinator. A simulation stays in this process."""
    return settings.using(coordinator_settings() if document.values.get("sites") else {})


@python_hints()
def load(
    run: str | Path,
    *,
    variant: str | None = None,
    owner: str | None = None,
    weights: str | Path | None = None,
    plugins: Collection[str | type] = (),
    site: str | Path | None = None,
    version: int | None = None,
    error_rate: float | None = None,
    best: bool = False,
    group: str | None = None,
    client: str | None = None,
) -> Result:
    """The result of an earlier run, by its name or its folder; or the model of an export or an adapter file.

    variant: one of the several models of a run, such as "visitors". owner: whose model to use, if they differ.
    weights: the file with the weights of the backbone, if it is not where the run had it. plugins: those from outside
    Quorate that may be loaded, as classes or names. site: at a site, its site.yaml, if that is not in this folder.
    version: any stored one, also while the run goes on. What is not in `runs/NAME` is copied to `runs/NAME@VERSION`.
    error_rate: in place of the run's `evaluate.error_rate`. best: the best version by validation.
    group, client: other names for `variant` and `owner`.

    With `variant="visitors"`, the result predicts with that model, but its scores are still those of the main model.
    If the run was scored with the owners' own models, predicting needs an `owner`, or a `variant` such as "all".
    If training has made the model clearly worse, predicting needs its `version`.
    After a private run, a site predicts with its personal model, and `variant="all"` takes the joint one. An export has
    the personal model only if you name the owner.

    Raises ConfigError if there is no such model, or if the name stands for two different ones.
    """
    logs.set_up_library()
    group, client = _either(variant=variant, group=group), _either(owner=owner, client=client)
    path, kept = (None if file is None else Path(file).expanduser() for file in (weights, site))
    allowed = as_yaml_value(plugins)
    wanted = with_own_model(Wanted(str(run), version, best, client, kept, error_rate, group, path, allowed))
    return Result(
        _find(wanted).file, group=wanted.group, client=wanted.client, weights=path, plugins=allowed, site=kept,
        error_rate=error_rate, is_implied=wanted.is_implied, is_resolved=not wanted.names_version,
    )  # fmt: skip


def _find(wanted: Wanted) -> Found:
    """Look for a model with the environment's settings, and then in the store of this folder's coordinator."""
    try:
        return find_result(wanted)
    except ConfigError:
        if not (variables := coordinator_settings()):
            raise
    with settings.using(variables):
        return find_result(wanted)


def _either(**names: str | None) -> str | None:
    """The value of an argument that has two names. Raises ConfigError if it gets two values."""
    values = {value for value in names.values() if value is not None}
    if len(values) > 1:
        raise ConfigError(f"{' and '.join(names)} are two names of one argument", hint=f"pass only {next(iter(names))}")
    return next(iter(values), None)


@python_hints()
def evaluate(
    model: str | Path | Result,
    images: str | Path,
    *,
    by: str | Sequence[str] = (),
    against: str | Path | Result | None = None,
    html: str | Path | None = None,
    attach: bool = False,
    unseen: bool = False,
    layout: str | Sequence[str] = (),
    exclude: str | Sequence[str] = (),
    columns: Mapping[str, str | int | None] | None = None,
    root: str | Path | None = None,
    encoding: str | None = None,
    rename: Mapping[str, str] | None = None,
    roles: Mapping[str, str | Sequence[str] | None] | None = None,
    unknown: str | Mapping[str, str] | None = None,
    match: Literal["path", "name"] | None = None,
    keep: str | Sequence[str] = (),
    drop: str | Sequence[str] = (),
) -> "Evaluation | RetrievalEvaluation":
    """Score a model on all images of a folder, a table, an experiment or a site.yaml, as `quorate evaluate` does.

    A model that has learned from captions gets its recalls, if the images have captions: see `RetrievalEvaluation`.

    model: a run, an export or an adapter file; or a result of `load`, which chooses a variant, an owner or a version.
    by: columns to split the scores by: those of the table, `owner`, or DICOM tags.
    against: a second model, to test the difference on the same images. html: a file for the page.
    attach: keep the result with the model's run, whose reports then begin with it. unseen: with `attach`, you know that
    the model has learned from none of the images; after a run at sites, Quorate cannot check that.
    layout, exclude, columns, root, encoding, rename, roles, unknown, match, keep, drop: as in `init`.
    Raises ConfigError, DataError.
    """
    logs.set_up_library()
    from quorate.compute.standard_settings import standard_settings  # noqa: PLC0415
    from quorate.discovery.reading import Choices  # noqa: PLC0415
    from quorate.use.scoring import attaching, evaluation  # noqa: PLC0415

    choices = Choices.checked(
        layout,
        exclude,
        columns,
        root,
        encoding,
        classes=rename,
        roles=roles,
        unknown=unknown,
        match=match,
        keep=keep,
        drop=drop,
    )
    site = model._wanted.site if isinstance(model, Result) else None
    with standard_settings(), ExitStack() as stack:
        models = _compared(_opened(model, stack, as_predicting=True), against, stack)
        for opened in models:
            opened.require_scored()
        folder = attaching.folder_for(models[0]) if attach else None
        found = evaluation.evaluate(models, _labelled(images), choices, [by] if isinstance(by, str) else by, site)
        if folder:
            found = found.model_copy(update={"is_vouched_for": bool(unseen)})
            print_note(attaching.attach(found, models[0], _labelled(images), folder))
    if html is not None:
        evaluation.write_page(shortened(found, read_short_names(models[0].file.parent)), Path(html).expanduser())
    return found


@python_hints()
def adapt(
    model: str | Path | Result,
    images: str | Path,
    *,
    to: str | Path,
    keep_shares: bool = False,
    shares: Mapping[str, float] | None = None,
    layout: str | Sequence[str] = (),
    exclude: str | Sequence[str] = (),
    columns: Mapping[str, str | int | None] | None = None,
    root: str | Path | None = None,
    encoding: str | None = None,
    rename: Mapping[str, str] | None = None,
    roles: Mapping[str, str | Sequence[str] | None] | None = None,
    unknown: str | Mapping[str, str] | None = None,
    match: Literal["path", "name"] | None = None,
    keep: str | Sequence[str] = (),
    drop: str | Sequence[str] = (),
    verbose: bool = True,
) -> Result:
    """Adapt a model to a few labelled images, as `quorate adapt` does. Returns the new model, which is an export.

    model, images: as in `evaluate`. to: the new folder.
    keep_shares: expect uneven classes, as in the images or the model's run. shares: name them, as in `{"rare": 0.05}`.
    layout, exclude, columns, root, encoding, rename, roles, unknown, match, keep, drop: as in `init`.
    verbose: whether to print on stderr how the result compares; `Result.adaptation` has the same figures.
    Raises ConfigError, DataError.
    """
    logs.set_up_library()
    from quorate.api import adapting  # noqa: PLC0415
    from quorate.compute.standard_settings import standard_settings  # noqa: PLC0415
    from quorate.discovery.reading import Choices  # noqa: PLC0415
    from quorate.use.adapting.adaptation import check_objective  # noqa: PLC0415

    choices = Choices.checked(
        layout,
        exclude,
        columns,
        root,
        encoding,
        classes=rename,
        roles=roles,
        unknown=unknown,
        match=match,
        keep=keep,
        drop=drop,
    )
    folder = Path(to).expanduser()
    kept = adapting.shares_to_keep(keep_shares, shares)
    adapting.check_target(folder)
    with standard_settings(), ExitStack() as stack:
        parent = _opened(model, stack, check_objective)
        adapted = adapting.adapt_and_export(parent, _labelled(images), choices, folder, keep=kept)
    if verbose:
        print(*map(plain, map(spelled, (*adapted.notes, *adapting.summary(adapted)))), sep="\n", file=sys.stderr)
    return Result(folder, weights=parent.wanted.weights, plugins=parent.wanted.plugins, site=parent.wanted.site)


def _labelled(images: object) -> Path:
    """The folder or the table of `evaluate` and `adapt`. Raises ConfigError."""
    if not isinstance(images, str | os.PathLike):
        hint = "for an ImageFolder, pass its `root`; to score a dataset, pass it to train as `test`"
        raise ConfigError(f"the images must be the path of a folder or a table, not {type(images).__name__}", hint=hint)
    return Path(images)


def _opened(
    model: str | Path | Result, stack: ExitStack, check: "Check | None" = None, *, as_predicting: bool = False
) -> "Opened":
    from quorate.use.open_model import open_model  # noqa: PLC0415

    if isinstance(model, Result):
        return model._opened
    wanted = Wanted(str(model))
    return stack.enter_context(open_model(with_own_model(wanted) if as_predicting else wanted, check))


def _compared(first: "Opened", against: str | Path | Result | None, stack: ExitStack) -> "list[Opened]":
    """The model, and the same owner's or variant's model of another run."""
    from quorate.use.open_model import open_other  # noqa: PLC0415

    if against is None:
        return [first]
    if isinstance(against, Result):
        return [first, against._opened]
    return [first, stack.enter_context(open_other(Wanted(str(against)), first))]


@python_hints()
def check(experiment: Source, **changes: Any) -> Findings:
    """Check an experiment, its data and its backbone, without a run.

    The result has `problems`, which would stop a run, `warnings` and `facts`. The arguments are those of `run`. Raises
    ConfigError if the experiment itself is wrong.
    """
    logs.set_up_library()
    from quorate.api.checks import add_notes, check_experiment  # noqa: PLC0415
    from quorate.compute.standard_settings import standard_settings  # noqa: PLC0415
    from quorate.orchestrator.experiment.loader import resolve_document  # noqa: PLC0415
    from quorate.orchestrator.experiment.preflight import checked_plan  # noqa: PLC0415

    findings = Findings(quiet=True)
    document, base = document_of(experiment, None, changes)
    with standard_settings(), _settings_for(document):
        environment = settings.read()
        found = resolve_document(document, base)
        check_experiment(checked_plan(found.experiment, environment), environment, findings)
    add_notes(found, findings)
    return findings


def read(experiment: Source, name: str | None, changes: Mapping[str, Any]) -> Experiment:
    """Only the experiment of `resolved`."""
    return resolved(experiment, name, changes).experiment


def resolved(experiment: Source, name: str | None, changes: Mapping[str, Any]) -> Resolved:
    """The experiment with its changes. name: of one in a dict that has none. Raises ConfigError."""
    from quorate.orchestrator.experiment.loader import resolve_document  # noqa: PLC0415

    return resolve_document(*document_of(experiment, name, changes))


def document_of(experiment: Source, name: str | None, changes: Mapping[str, Any]) -> tuple[Document, Path]:
    """The values of an experiment with its changes, and the folder at which its paths start."""
    path, folder = _path(experiment), Path.cwd()
    if path is not None:
        document, folder = Document(path, "the argument"), path.absolute().parent
    elif not isinstance(experiment, Mapping | Experiment):
        message = f"an experiment is a YAML file, a dict or 'demo', not {type(experiment).__name__}"
        raise ConfigError(message, hint=USE_TRAIN)
    elif isinstance(experiment, Mapping) and _has_datasets(experiment):
        raise ConfigError("this dict has none of the keys of an experiment", hint=USE_TRAIN)
    else:
        values = experiment.model_dump(exclude_unset=True) if isinstance(experiment, Experiment) else experiment
        document = Document({"name": name or "run", **as_yaml_value(values)}, "the argument")
    document.change(as_yaml_value(changes))
    return document, folder


def _has_datasets(values: Mapping[str, Any]) -> bool:
    """Whether a dict seems to be meant for `train`, and not to be an experiment with a misspelled key."""
    kinds = set(map(type, values.values())) - {str, int, float, bool, dict}
    return bool(kinds) and values.keys().isdisjoint(Experiment.model_fields)


def _path(experiment: Source) -> Path | None:
    """The file of an experiment; None for a dict or an Experiment."""
    if not isinstance(experiment, str | Path):
        return None
    if "\n" in str(experiment):
        raise ConfigError("an experiment is a file, not its text", hint="pass what yaml.safe_load makes of the text")
    return shipped(str(experiment)) or Path(experiment).expanduser()


def as_yaml_value(value: Any) -> Any:
    """A value as YAML would give it: paths are text, collections are lists, a result is its file, a class its name."""
    if isinstance(value, type):
        return name_of(value)
    if isinstance(value, Mapping):
        return {str(key): as_yaml_value(inner) for key, inner in value.items()}
    if hasattr(value, "tolist"):  # arrays and numbers of numpy, pandas and torch
        return as_yaml_value(value.tolist())
    if isinstance(value, Collection | Iterator) and not isinstance(value, str | bytes):
        return [as_yaml_value(inner) for inner in value]
    if isinstance(value, Path | Result):
        return str(value.adapter_file if isinstance(value, Result) else value)
    return value
