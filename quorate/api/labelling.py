"""`quorate.next_images`: chooses the images to label next, for a program that gets the labels in its own way."""

import os
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any, Literal

from quorate.api.hints import python_hints
from quorate.api.result import Result
from quorate.api.user_warnings import warn
from quorate.infra import logs, settings
from quorate.orchestrator.storage.model_lookup import Wanted
from quorate.schemas.advice import for_caller
from quorate.schemas.errors import ConfigError


@python_hints()
def next_images(
    folder: str | Path,
    classes: str | Sequence[str] = (),
    *,
    count: int | None = None,
    test: int | None = None,
    answers: Mapping[Any, Any] | str | Path | None = None,
    model: str | Path | Result | Literal[False] | None = None,
    to: str | Path | None = None,
    backbone: str | None = None,
    roles: Mapping[str, str | Sequence[str] | None] | None = None,
    exclude: str | Sequence[str] = (),
    columns: Mapping[str, str | int | None] | None = None,
    encoding: str | None = None,
    labeller: str | None = None,
    match: Literal["path", "name"] | None = None,
    keep: str | Sequence[str] = (),
    drop: str | Sequence[str] = (),
) -> list[Path]:
    """Return the images of a folder to label next, as `quorate label` chooses them; none if all have an answer.

    It returns the same images until one of them has an answer. Of a large archive, each call encodes a further part.

    classes: their names. At a site, they are those of the federation.
    Later calls remember them, and also `count`, `model`, `backbone` and how to read the folder.
    count: of the images; 20 at first.
    test: return so many random images instead. Every later run tests on them, and none learns from their patients.
    answers: to save before choosing: the class of each path, with None to skip it; or a table, as for `--answers`. If
    one is wrong, none is saved. An answer that was given before does not undo a correction in the table.
    model: a run, an export or a result, which helps to choose; False for none any more.
    to: the table, in place of `labels.csv` in the folder.
    backbone: in place of that of the model, or the one that `init` takes.
    roles: the patients, as in `{"group": "name:1"}`. exclude, columns, encoding, match, keep, drop: as in `init`.
    If `answers` is a table, `columns`, `match`, `keep`, `drop` and the role `class` concern only that.
    labeller: a name for each of several callers, who then get different images.

    Raises ConfigError, DataError, StoreError.
    """
    logs.set_up_library()
    for name, number in (("count", count), ("test", test)):
        if number is not None and (isinstance(number, bool) or not isinstance(number, int) or number < 1):
            raise ConfigError(f"{name} must be a whole number from 1, not {number!r}")
    if not isinstance(answers, Mapping | str | os.PathLike | None):
        raise ConfigError(f"answers cannot be a {type(answers).__name__}", hint="pass dict(zip(images, labels))")
    from quorate.compute.standard_settings import standard_settings  # noqa: PLC0415
    from quorate.discovery.reading import Choices  # noqa: PLC0415
    from quorate.use.labelling.answers import given_answers, read_answers, take  # noqa: PLC0415
    from quorate.use.labelling.classes import split_classes  # noqa: PLC0415
    from quorate.use.labelling.labellers import PYTHON  # noqa: PLC0415
    from quorate.use.labelling.opening import Options, open_session  # noqa: PLC0415

    options = Options(
        classes=split_classes(classes) if isinstance(classes, str) else list(map(str, classes)),
        to=None if to is None else Path(to),
        size=count,
        backbone=backbone,
        model=model._wanted if isinstance(model, Result) else Wanted(str(model)) if model else None,
        forgets_model=model is False,
        test=test or 0,
        choices=Choices.checked((), exclude, columns, None, encoding, roles=roles, match=match, keep=keep, drop=drop),
        is_brief=True,
        labeller=None if labeller is None else str(labeller),
        has_answers_file=isinstance(answers, str | os.PathLike),
    )
    notices: list[str] = []
    with standard_settings(), open_session(Path(folder), options, settings.read().cache) as session:
        if isinstance(answers, Mapping):
            notices += take(session, given_answers(session, answers)).warnings()
        elif answers is not None:
            notices += take(session, read_answers(session, Path(answers).expanduser(), options.choices)).warnings()
        images = session.whole_batch(PYTHON)
        notices += session.cost_of_test()
    for text in (
        *(str(own) for own in session.findings if own.level == "warning"),
        *notices,
        *session.progress().warnings,
    ):
        warn(for_caller(text))
    return list(map(session.path, images))
