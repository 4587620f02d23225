"""`quorate label`: chooses the images of an archive that are worth a label, and takes the answers."""

from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path
from typing import TYPE_CHECKING, Any

import click

from quorate.api.starting_message import print_starting
from quorate.cli._reading_options import DOUBTS, take_choices
from quorate.cli.options import FILE, promise
from quorate.infra import logs, settings
from quorate.infra.disk.file_status import exists
from quorate.infra.terminal.formatting import counted, echo, listed, path_text, percent, plain
from quorate.schemas.advice import Command, Flag, advise, joined
from quorate.schemas.errors import ConfigError

if TYPE_CHECKING:
    from quorate.discovery.reading import Choices
    from quorate.use.labelling.next_step import NextStep
    from quorate.use.labelling.opening import Options
    from quorate.use.labelling.session import Session

_NOT_OFFERED = {"layout": (), "root": None, "renames": (), "unknown": ()}
"""The options for reading that only `init` has."""


@click.command()
@click.argument("folder", type=FILE)
@click.option("--classes", multiple=True, metavar="A,B", help="""The classes. Quote a name with a comma: '"a, b",c'.""")
@click.option("--to", type=FILE, metavar="FILE.csv", help="The table of labels, in place of FOLDER/labels.csv.")
@click.option("--batch", "size", type=click.IntRange(1, 2000), help="Images in a batch.  [default: 20]")
@click.option("--test", type=click.IntRange(1), metavar="N", help="Ask for N random images, which all test.")
@click.option("--model", metavar="RUN", help="A run or an export whose model helps to choose.")
@click.option("--no-model", is_flag=True, help="Forget the last --model.")
@click.option("--backbone", metavar="NAME", help="In place of that of --model, or the one that `init` takes.")
@click.option("--next", "next_file", type=FILE, metavar="FILE.csv", help="Write the next batch, and open no page.")
@click.option("--answers", type=FILE, metavar="FILE", help="Take the labels in this table, and open no page.")
@click.option("--labeller", metavar="NAME", help="Whose batch this is, and whose answers undo takes back.")
@click.option("--rename", "renames", multiple=True, metavar="OLD=NEW", help="Rename a class, or merge it into NEW.")
@click.option("--port", type=click.IntRange(0, 65535), help="Of the page.  [default: 8765, or a free one]")
@click.option("--no-browser", is_flag=True, help="Only print the address of the page.")
@click.option("--role", "roles", multiple=True, metavar="ROLE=FIELD", help="The patients, as for init: group=name:1.")
@click.option("--exclude", multiple=True, metavar="PATTERN", help="Files or folders to leave out: '*_mask.png'.")
@click.option(
    "--column", "columns", multiple=True, metavar="ROLE=NAME", help="Of --answers, or else the labels: label=grade."
)
@click.option("--encoding", metavar="NAME", help="Of a table that is not UTF-8: cp1252.")
@DOUBTS
def label(
    folder: Path, next_file: Path | None, answers: Path | None, port: int | None, *, no_browser: bool, **named: Any
) -> None:
    """Label the images in FOLDER on a page, beginning with those that teach most. Nothing leaves this machine.

    Each image gets one class. Each answer is saved at once, in a table that `quorate init` reads. A fifth of the images
    are drawn at random, and only these can test a model later. --test adds images that test in every run.

    Repeat the command to go on. It remembers the classes, the patients, the model, the backbone and the size of a
    batch. It starts from the labels in a table or in class folders, if there are any. In the folder of a site, it takes
    the classes of the federation.

    A hidden log beside the table keeps every answer, so you may edit the table at any time. Several people can label
    at once. Each page, and each file of --next, gets other images.

    For another tool, --next writes a batch, and --answers reads it back. There, the label `skip` skips an image, and
    an empty cell leaves it open. The first call may download the backbone.
    """
    has_page = not (next_file or answers or named["renames"])
    if not has_page and (port is not None or no_browser):
        raise ConfigError("--next, --answers and --rename open no page", hint="leave out --port and --no-browser")
    if named["test"] and not (has_page or next_file):
        raise ConfigError("--test needs the page or --next", hint="leave it out; the answers to its batch test anyway")
    if named["model"] and named["no_model"]:
        raise ConfigError("--model and --no-model contradict each other", hint="leave out one")
    promise(next_file)
    with ExitStack() as stack:
        if has_page:
            from quorate.use.labelling.server import page_socket, serve_page  # noqa: PLC0415

            bound = stack.enter_context(page_socket(port))
        print_starting(None)
        from quorate.use.labelling.opening import open_session  # noqa: PLC0415

        logs.setup("error")
        options = _options(named, next_file, answers, is_brief=not has_page)
        session = stack.enter_context(open_session(folder, options, settings.read().cache))
        for line in _found(session):
            _say(line)
        if has_page and (session.has_open_images or session.test):
            if session.test:
                session.batch()
            _announce(session)
            serve_page(session, bound, _next_step(session, folder), opens_browser=not no_browser)
        if answers:
            _take(session, answers.expanduser(), options.choices, is_finished=bool(next_file))
        if next_file:
            _hand_out(session, next_file.expanduser(), answers, options.choices)
    for line in _summary(session, has_forecast=bool(session.test and next_file)):
        _say(line)
    _say_next(session, folder, next_file)


def _options(named: dict[str, Any], next_file: Path | None, answers: Path | None, *, is_brief: bool) -> "Options":
    from quorate.orchestrator.storage.model_lookup import Wanted  # noqa: PLC0415
    from quorate.use.labelling.classes import split_classes  # noqa: PLC0415
    from quorate.use.labelling.opening import Options  # noqa: PLC0415

    return Options(
        classes=[name for text in named["classes"] for name in split_classes(text)],
        to=named["to"],
        size=named["size"],
        backbone=named["backbone"],
        model=Wanted(named["model"]) if named["model"] else None,
        choices=take_choices(named | _NOT_OFFERED),
        is_brief=is_brief,
        labeller=named["labeller"],
        batch_file=next_file,
        renames=_renames(named["renames"]),
        has_answers_file=bool(answers),
        test=named["test"] or 0,
        forgets_model=named["no_model"],
    )


def _renames(texts: tuple[str, ...]) -> dict[str, str]:
    renames: dict[str, str] = {}
    for text in texts:
        old, _, new = (part.strip() for part in text.partition("="))
        if not (old and new):
            raise ConfigError(f"--rename {text} needs two names", hint="write --rename cats=cat, for example")
        if renames.setdefault(old, new) != new:
            raise ConfigError(f"--rename gives {old} two new names", hint="leave out one")
    return renames


def _found(session: "Session") -> Iterator[str]:
    yield f"{counted(len(session.listing.names), 'image')} in {path_text(session.folder)}"
    yield f"{counted(len(session.classes), 'class')}: {listed(session.classes, 12)}"
    for finding in sorted(session.findings, key=lambda own: own.level == "warning"):
        yield finding.line()


def _announce(session: "Session") -> None:
    """Say what the next labels will do for the test, before anybody gives them."""
    for line in session.cost_of_test():
        _say(line)
    if forecast := session.forecast():
        _say(joined(" ", ["then,", forecast]) if session.test else forecast)


def _take(session: "Session", file: Path, choices: "Choices", *, is_finished: bool) -> None:
    """is_finished: if the file is a batch, nobody will fill in its rest."""
    from quorate.use.labelling.answers import read_answers, take  # noqa: PLC0415

    answers = read_answers(session, file, choices)
    taken = take(session, answers)
    _say(f"took {path_text(file)}: {taken}")
    for text in taken.warnings():
        _say(f"warning: {text}")
    if is_finished:
        session.release(answers.source, answers.labels)


def _hand_out(session: "Session", file: Path, answers: Path | None, choices: "Choices") -> None:
    from quorate.orchestrator.monitoring._encoding_status import showing_encoding  # noqa: PLC0415
    from quorate.use.labelling.answers import check_target, write_batch  # noqa: PLC0415
    from quorate.use.labelling.labellers import name_of  # noqa: PLC0415
    from quorate.use.labelling.opening import without_columns  # noqa: PLC0415

    is_taken = answers is not None and answers.expanduser().resolve() == file.resolve()
    check_target(session, file, choices if is_taken else without_columns(choices))
    with showing_encoding():
        images = session.whole_batch(name_of(file, session.table))
        progress = session.progress()
        session.wait_for_accuracy()
    write_batch(session, images, file)
    is_partial = progress.is_encoding and progress.encoded
    part = f", chosen among the {progress.encoded:,} that are encoded so far" if is_partial else ""
    _say(f"wrote {path_text(file)}: {counted(len(images), 'image')}{' for the test' if session.test else part}")
    if session.test or not progress.labelled:
        _announce(session)


def _summary(session: "Session", *, has_forecast: bool) -> Iterator[str]:
    progress = session.progress()
    yield from ("warning: " + text for text in progress.warnings)
    if not (exists(session.table) and (progress.labelled or progress.skipped)):
        return
    counts = listed([f"{name} {count:,}" for name, count in progress.counts.items()], 12)
    skipped = f"; {progress.skipped:,} skipped" if progress.skipped else ""
    yield f"{path_text(session.table)} has {counted(progress.labelled, 'label')} ({counts}){skipped}"
    yield f"random images: {progress.random:,} labelled, {progress.random_skipped:,} skipped"
    if progress.testing and not has_forecast:
        yield progress.testing
    if found := progress.accuracy:
        interval = f"{percent(found.low, '')} to {percent(found.high)}"
        yield f"accuracy after the last whole batch: {percent(found.value)} (95 % interval: {interval})"


def _say_next(session: "Session", folder: Path, handed_out: Path | None) -> None:
    if not session.has_open_images:
        _say("no image is left to label")
    elif handed_out:
        named = click.get_current_context().params
        to = Flag("to", path_text(session.table)) if named["to"] else ""
        labeller = Flag("labeller", named["labeller"]) if named["labeller"] else ""
        more = "" if session.test else Flag("next", handed_out)
        again = Command("label", folder, to, labeller, Flag("answers", handed_out), more)
        _say(advise("next: fill in its column label, then {}", again))
        return
    if exists(session.table) and session.progress().labelled:
        _say(_next_step(session, folder).line)


def _next_step(session: "Session", folder: Path) -> "NextStep":
    from quorate.use.labelling.next_step import next_step  # noqa: PLC0415

    return next_step(session, click.get_current_context().params["to"] or folder)


def _say(line: str) -> None:
    echo(plain(line))
