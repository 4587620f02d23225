"""`quorate evaluate`: the scores of a model on labelled images, on this machine or at sites."""

import shlex
import sys
from contextlib import ExitStack
from dataclasses import replace
from pathlib import Path
from typing import Any

import click

from quorate.api.starting_message import print_starting
from quorate.cli._reading_options import READING, take_choices
from quorate.cli.choosing import echo
from quorate.cli.options import FILE, JSON, SiteName, as_typed, promise
from quorate.cli.result_options import MODEL, MODEL_NAME, opened_model
from quorate.infra import logs
from quorate.infra.disk.file_status import is_dir
from quorate.infra.terminal import formatting
from quorate.infra.terminal.formatting import print_error, print_warning
from quorate.orchestrator.storage.journal import read_short_names
from quorate.orchestrator.storage.model_lookup import Wanted, with_own_model
from quorate.reports import as_text, evaluation_document, retrieval_evaluation
from quorate.reports.document import Document
from quorate.reports.evaluation_document import MOST_ROWS, AnyEvaluation, Typed
from quorate.schemas.errors import ConfigError
from quorate.schemas.from_events.short_names import shortened
from quorate.schemas.scores.retrieval_evaluation import RetrievalEvaluation

_MOST_NAMED = 10
"""How many unreadable files are named. With --json all are."""

_AT_SITES = {"model", "sites", "overrides", "html", "as_json", "best", "version", "group", "plugins"}
"""The parameters that go with --at."""

_OF_READING = (
    "roles",
    "layout",
    "exclude",
    "columns",
    "root",
    "encoding",
    "renames",
    "unknown",
    "match",
    "keep",
    "drop",
)
_OF_MODEL = ("model", "best", "version", "group", "client", "site", "weights", "plugins")
"""The parameters that the commands of the next step need again."""


@click.command()
@click.argument("model", type=MODEL_NAME)
@click.argument("images", type=FILE, required=False)
@click.option("--by", multiple=True, metavar="COLUMN", help="Split the scores by a column, owner or a DICOM tag.")
@click.option("--against", type=MODEL_NAME, metavar="MODEL", help="Compare with a second model on the same images.")
@click.option("--against-variant", "against_group", metavar="NAME", help="The --variant of the second model.")
@click.option("--against-owner", "against_client", metavar="NAME", help="The --owner of the second model.")
@click.option("--html", metavar="[FILE]", is_flag=False, flag_value="", help="Write a page (evaluation.html).")
@click.option("--attach", is_flag=True, help="Keep the result with the run, whose reports then begin with it.")
@click.option("--unseen", is_flag=True, help="With --attach: you know that the model has learned from none of these.")
@JSON
@click.option(
    "--at", "sites", multiple=True, type=SiteName(), metavar="SITE", help="Ask this site, in place of IMAGES."
)
@click.option("--set", "overrides", multiple=True, metavar="PATH=YAML", help="With --at: change a key, e.g. start_s.")
@READING
@MODEL
def evaluate(model: str, images: Path | None, html: str | None, as_json: bool, **options: Any) -> None:
    """Score a MODEL (a run, an export or an adapter) on all IMAGES, whatever their split.

    IMAGES is a folder or a table that `quorate init` reads, an experiment, or a site.yaml.
    To score a single class, put its images in a folder named after it.
    A model that was trained on captions gets its recalls, if the images have captions. --role class=FIELD scores it
    on their classes instead.
    The exit code is 1 if an image cannot be read, or if a site sends no scores.

    --by also takes domain, split and group. A column with more than 12 different numbers is cut into quartiles, unless
    they are ids. If --against prints two tests, rely on the one with unseen images. --owner and --variant also choose
    the second model, if it is of another run or version and has such a model.

    --attach lets only scores on unseen images lead. After a run at sites, Quorate cannot check that, so add --unseen if
    you know it.

    --at takes no personal or adapted model, and none of zero_shot, local_only or centralised. A site cannot take part
    if it has a class that the model lacks. The table of classes omits sites that withhold their scores per class.
    """
    sites, overrides = options.pop("sites"), options.pop("overrides")
    page = None if html is None else Path(html or "evaluation.html")
    _check_options(images, page, options, has_sites=bool(sites), has_overrides=bool(overrides))
    print_starting(None, quiet=as_json)
    logs.setup("error")
    if images is None:
        from quorate.cli._evaluate_at_sites import ask_sites  # noqa: PLC0415

        wanted = Wanted(model, options["version"], options["best"], group=options["group"], plugins=options["plugins"])
        sys.exit(0 if ask_sites(wanted, sites, overrides, page, as_json=as_json) else 1)
    found, can_adapt = _evaluated(model, images, options, page, as_json=as_json)
    document = _document(found, can_adapt=can_adapt)
    if as_json:
        click.echo(found.model_dump_json(indent=2))
    else:
        as_text.print_full(document, formatting.stdout())
    for reason in found.unreadable[:_MOST_NAMED]:
        print_error(reason)
    if page:
        click.echo(f"wrote {formatting.path_text(page)}", err=as_json)
    if found.unreadable:
        print_warning(f"the scores leave out {formatting.counted(len(found.unreadable), 'unreadable file')}")
    if not as_json:
        as_text.print_advice(document, formatting.stdout())
    if found.unreadable:
        sys.exit(1)


def _document(found: AnyEvaluation, *, can_adapt: bool) -> Document:
    model, images, reading = (shlex.join(as_typed(names)) for names in (_OF_MODEL, ("images",), _OF_READING))
    if isinstance(found, RetrievalEvaluation):
        return retrieval_evaluation.of_evaluation(found, Typed(model))
    return evaluation_document.of_evaluation(found, Typed(model if can_adapt else None, images, reading), MOST_ROWS)


def _check_options(
    images: Path | None, page: Path | None, options: dict[str, Any], *, has_sites: bool, has_overrides: bool
) -> None:
    promise(page)
    if (images is not None) == has_sites:
        raise ConfigError("name either the IMAGES, or the sites to ask with --at SITE")
    if options["unseen"] and not options["attach"]:
        raise ConfigError("--unseen needs --attach")
    if has_overrides and not has_sites:
        raise ConfigError("--set needs --at")
    if (options["against_group"] or options["against_client"]) and not options["against"]:
        raise ConfigError("--against-variant and --against-owner need --against", hint="it may name the same run")
    if page and (is_dir(page) or not is_dir(page.absolute().parent)):
        raise ConfigError(f"cannot write {page}", hint="--html takes the name of a file in a folder that exists")
    for parameter in evaluate.params if has_sites else ():
        if parameter.name not in _AT_SITES and options.get(parameter.name or ""):
            raise ConfigError(f"{parameter.opts[0]} does not go with --at", hint="an owner can use it at the site")


def _evaluated(
    model: str, images: Path, options: dict[str, Any], page: Path | None, *, as_json: bool
) -> tuple[AnyEvaluation, bool]:
    """The scores, and whether `quorate adapt` takes the model."""
    from quorate.orchestrator.monitoring._encoding_status import showing_encoding  # noqa: PLC0415
    from quorate.use.scoring import attaching, evaluation  # noqa: PLC0415

    choices, by = take_choices(options), options.pop("by")
    other, group, client = map(options.pop, ("against", "against_group", "against_client"))
    attaches = options.pop("attach")
    is_unseen = options.pop("unseen")
    wanted = Wanted(model, **options)
    with ExitStack() as stack:
        models = [stack.enter_context(opened_model(with_own_model(wanted)))]
        run = attaching.folder_for(models[0]) if attaches else None
        if other:
            second = replace(wanted, run=other, group=group, client=client, best=False, version=None)
            models.append(stack.enter_context(opened_model(second, against=models[0])))
        with showing_encoding(quiet=as_json):
            found = evaluation.evaluate(models, images, choices, by, wanted.site)
        if run:
            found = found.model_copy(update={"is_vouched_for": is_unseen})
            formatting.print_note(attaching.attach(found, models[0], images, run))
        shown = shortened(found, read_short_names(models[0].file.parent))
        can_adapt = models[0].classifier.module.cached and models[0].adapter.facts.objective == "single_label"
    for note in found.notes[len(models[0].notes) :]:  # those on the model are printed already
        echo(note, err=True)
    if page:
        evaluation.write_page(shown, page)
    return found if as_json else shown, can_adapt
