"""`train` and `init`, which make an experiment of a user's data. Imports torch only when it is needed."""

import os
import sys
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING, Any, Literal

from quorate.api.functions import USE_TRAIN, as_yaml_value, run
from quorate.api.hints import Datasets, python_hints
from quorate.api.result import Result
from quorate.infra import logs, settings
from quorate.infra.terminal.formatting import print_note, print_warning
from quorate.infra.terminal.host_commands import spelled
from quorate.schemas.errors import ConfigError
from quorate.schemas.migrations.experiments import about_defaults

if TYPE_CHECKING:
    from quorate.api.dataset_classes import ClassNames
    from quorate.discovery.reading import Choices
    from quorate.discovery.show.new_experiment import Proposal, Training
    from quorate.orchestrator.launching.progress import Progress
    from quorate.schemas.experiment import Data


@python_hints(Datasets)
def train(
    owners: Mapping[str, Any],
    *,
    test: Any = None,
    classes: Sequence[str] | Mapping[Any, str] | None = None,
    rename: Mapping[str, str] | None = None,
    keep: str | Sequence[str] = (),
    drop: str | Sequence[str] = (),
    method: str | type | Mapping[str, Any] | None = None,
    backbone: str | type | None = None,
    epsilon: float | None = None,
    public: str | Path | None = None,
    name: str | None = None,
    callback: "Callable[[Progress], object] | None" = None,
    verbose: int = True,
    **changes: Any,
) -> Result:
    """Train on a dataset for each owner, and return the result.

    owners: by name, a dataset of torch or Hugging Face, or any iterable; or a dict of these by split. An item is
    `(image, label)`, or a dict with `image`, `label` or `caption`, and optionally `group` and `split`. An image is as
    in `Result.predict`, but floats must be from 0 to 1. A label is a name, an integer, or a list of these.
    test: one central test set for all owners, as a dataset without splits. `Result.test` has its score.
    classes: the names of integer labels. If a dataset has some of these names itself, its own numbers count. It is
    refused if an owner's integers may mean other classes. A dict may also give new names by the old ones.
    rename: other names for classes, such as `{"n01": "tench"}`. Classes that get the same name become one.
    keep, drop: classes such as "unknown", which may stand for a missing label, to train on or to leave out.
    method, backbone, epsilon, public: as in `init`. name, callback, verbose, changes: as in `run`.
    With `epsilon`, each owner adds all the noise, as sites do by default. With `secure_aggregation=True` they share it.

    The images are copied to `python/` in QUORATE_CACHE, and stay there. Raises what `init` and `run` raise.
    """
    logs.set_up_library()
    from quorate.api.ending import print_ending  # noqa: PLC0415
    from quorate.discovery.reading import as_texts  # noqa: PLC0415
    from quorate.discovery.show import experiment_dict, given_data  # noqa: PLC0415

    if isinstance(method, Mapping):
        changes = {**changes, "method": method}
    names = _class_names(classes, rename)
    training = replace(_training(method, backbone, epsilon, public), has_masks=bool(changes.get("secure_aggregation")))
    of_public = training.read_public()
    answers = {key: list(as_texts(own)) for key, own in (("keep", keep), ("drop", drop)) if own}
    data, central = _copied(owners, test, names, name, answers, is_quiet=not verbose)
    proposal = given_data.propose_given(data, central, "python", settings.read().cache, training)
    if verbose:
        _print_found(proposal, of_public, fields=False)
    experiment = experiment_dict.as_dict(proposal)
    for warning in _replaced_arguments(training, changes):
        print_warning(warning)
    result = run(experiment, name=name, callback=callback, verbose=verbose, **changes)
    if test is not None and result.test is None:
        print_warning("`test` has no score; the test leaves out images that a model may learn from")
    if verbose:
        print_ending(result)
    return result


@python_hints()
def init(
    images: str | Path,
    *,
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
    method: str | type | None = None,
    backbone: str | type | None = None,
    epsilon: float | None = None,
    public: str | Path | None = None,
    test: str | Path | None = None,
    defaults: str | None = None,
    html: str | Path | None = None,
    fields: bool = False,
    verbose: bool = True,
) -> dict[str, Any]:
    """An experiment for a folder of images or a table of labels, as a dict for `run`.

    layout, exclude, columns, root, encoding: as in the data sets `folder` and `csv`, if they should not be guessed.
    rename: other names for classes, such as `{"cats": "cat"}`. html: a file for the page with the pictures.
    roles: the [fields](../data.md#choose-the-roles) of `class`, `owner`, `group`, `split`, as in `{"group": "name:1"}`.
    unknown: what [unknown labels](../data.md#unknown-labels) mean: "absent", or `{"uncertain": "present"}`.
    match, keep, drop: the answers to [its questions](../data.md#when-quorate-asks), such as `drop="status=rejected"`.
    method: such as "fedclip". backbone: "OWNER/NAME" on the hub, open_clip's "MODEL:TAG", or "small" for icons.
    Both may also be [your own class](../methods.md#a-new-method), or its name as "module:Class".
    public: a folder of unlabelled images of no owner, for "fedmd", "feddf" and "perada".
    test: a folder or a table with one [central test set](../data.md#one-test-set-for-all) for all owners.
    epsilon: a privacy budget. defaults: has no effect, like that key of a file.
    verbose: print what was found on stderr. fields: list them too. Raises DataError, ConfigError.
    """
    logs.set_up_library()
    from quorate.api.central_test import named_test  # noqa: PLC0415
    from quorate.discovery.reading import Choices  # noqa: PLC0415
    from quorate.discovery.show import experiment_dict  # noqa: PLC0415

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
    training = replace(_training(method, backbone, epsilon, public), test=named_test(test))
    proposal = _propose(images, html, choices, training, fields=fields, verbose=verbose)
    for note in about_defaults(defaults):
        print_note(note)
    return experiment_dict.as_dict(proposal)


def _training(method: Any, backbone: Any, epsilon: float | None, public: str | Path | None) -> "Training":
    """Raises ConfigError."""
    from quorate.discovery.show.new_experiment import Training  # noqa: PLC0415

    choice = as_yaml_value(method if isinstance(method, Mapping) else {"name": method})
    names = {"method": choice.get("name"), "backbone": as_yaml_value(backbone)}
    for key, name in names.items():
        if not isinstance(name, str | None):
            hint = "for parameters, pass {'name': Class, 'params': {...}} as `method`, or as `backbone` in `model`"
            raise ConfigError(f"{key} must be a name or a class, not {type(name).__name__}", hint=hint)
    if not isinstance(params := choice.get("params") or {}, dict):
        raise ConfigError(f"the params of a method must be a dict, not {type(params).__name__}")
    folder = Path(os.path.expanduser(public)) if public else None
    return Training(names["method"], names["backbone"], epsilon, folder, params=params)


def _class_names(classes: Any, rename: Any) -> "ClassNames":
    """Raises ConfigError."""
    from quorate.api.dataset_classes import ClassNames  # noqa: PLC0415

    if isinstance(classes, set) or not isinstance(classes := as_yaml_value(classes), list | dict | None):
        raise ConfigError("classes is neither a list nor a dict", hint="pass names, as in classes=['cat', 'dog']")
    if not isinstance(rename, Mapping | None) or not all(isinstance(new, str) for new in (rename or {}).values()):
        raise ConfigError("rename is not a dict of names", hint="pass new names by old ones: rename={'cats': 'cat'}")
    return ClassNames(classes, rename)


def _copied(
    owners: Any, test: Any, names: "ClassNames", name: str | None, answers: Mapping[str, Any], *, is_quiet: bool
) -> "tuple[Data, Data | None]":
    """Copy the datasets, and return the data sets that read the owners' copy and that of the test."""
    from quorate.api.dataset_copy import copy_datasets, copy_test, refuse_other_copy  # noqa: PLC0415

    environment = settings.read()
    copies = [copy_datasets(owners, names, environment.cache, is_quiet=is_quiet)]
    if test is not None:
        copies.append(copy_test(test, names, environment.cache))
    for warning in names.warnings():
        print_warning(warning)
    if name is not None:
        refuse_other_copy(str(name), [copy.table for copy in copies], environment)
    data, *central = (copy.data(**answers) for copy in copies)
    return data, next(iter(central), None)


def _replaced_arguments(training: "Training", changes: Mapping[str, Any]) -> Iterator[str]:
    """Yield a warning for each argument that the experiment does not use. changes: those of `run`."""
    for argument, section in (("backbone", "model"), ("epsilon", "privacy")):
        asked = getattr(training, argument)
        change = changes.get(section, {})
        used = change.get(argument, asked) if isinstance(change, Mapping) else change
        if asked and used != asked:
            yield f"{argument}={asked!r} is not used, because the argument `{section}` replaces it; pass only one"


def _propose(
    images: str | Path,
    html: str | Path | None,
    choices: "Choices",
    training: "Training",
    *,
    fields: bool,
    verbose: bool,
) -> "Proposal":
    from quorate.api.confirmation_page import propose_with_page  # noqa: PLC0415

    if not isinstance(images, str | os.PathLike):
        raise ConfigError(f"init takes the path of a folder or a table, not {type(images).__name__}", hint=USE_TRAIN)
    source = Path(os.path.expanduser(images)).absolute()
    page = Path(html).expanduser() if html else None
    of_public = training.read_public()
    proposal = propose_with_page(source, choices, page, training)
    if verbose:
        _print_found(proposal, of_public, fields=fields)
    return proposal


def _print_found(proposal: "Proposal", of_public: Sequence[str], *, fields: bool) -> None:
    print(*map(spelled, [*proposal.lines(fields=fields), *of_public, *proposal.privacy]), sep="\n", file=sys.stderr)
