"""Reads the labelled images that a model is scored on or adapted to."""

from collections.abc import Sequence
from contextlib import suppress
from dataclasses import replace
from pathlib import Path

from quorate.data.reading.data_params import recipe_of
from quorate.data.reading.recipe import Recipe
from quorate.data.splitting.run_split import SiteRecords
from quorate.discovery.options import Option
from quorate.discovery.reading import Choices
from quorate.infra import settings
from quorate.infra.terminal.formatting import listed
from quorate.orchestrator.experiment.starting_model import folder_of
from quorate.orchestrator.storage.journal import read_beginning
from quorate.schemas.errors import ConfigError
from quorate.schemas.events import StartedEvent, first
from quorate.schemas.experiment import Data
from quorate.use.labelled.captioned import CaptionChoice, choose_captions
from quorate.use.labelled.source import NO_FINDING, Labelled, model_names
from quorate.use.labelled.trained_reading import Trained, TrainedReading
from quorate.use.open_model import Opened
from quorate.use.review.checked import is_of_review, unused_corrections
from quorate.workers.execution.site import read_site
from quorate.workers.governance.site_file import SITE_FILE, site_here


def labelled_for(
    models: Sequence[Opened], source: Path, choices: Choices, site: Path | None, *, takes_captions: bool = False
) -> tuple[Labelled, Option]:
    """The images, and the options that were taken over from the first model's run. Raises ConfigError, DataError.

    A class that only a second model has, or that was added by adapting, keeps its name.
    takes_captions: a model that has learned from captions gets those of the images, if they have any.
    """
    facts, trained = models[0].adapter.facts, _trained(models[0], site)
    cache = settings.read().cache
    takes_captions = takes_captions and facts.objective == "captions"
    captions = choose_captions(source, choices, cache, trained.recipe) if takes_captions else CaptionChoice()
    further = {name for model in models for name in model.adapter.facts.classes} - set(facts.classes_of_run)
    renames = {**trained.recipe.classes, **model_names(trained.recipe.classes, list(further))}
    trained = replace(trained, recipe=replace(trained.recipe, classes=renames), is_final=not facts.adaptations)
    reading = TrainedReading(
        source, captions.option.added_to(choices), cache,
        trained=trained, known=facts.classes, objective=facts.objective, takes_captions=takes_captions,
    )  # fmt: skip
    found = reading.read()
    found = replace(found, notes=(*found.notes, *captions.notes, *unused_corrections(found, source)))
    return _without_word_for_none(found, facts.classes), reading.added


def _trained(model: Opened, site_file: Path | None) -> Trained:
    """The recipe in the journal of the model's run, or that of the site here if it has taken part."""
    folder = folder_of(model.adapter, model.file)
    data = first(read_beginning(folder), StartedEvent).experiment.get("data") if folder else None
    file = "" if data else str(site_file or SITE_FILE)
    with suppress(ConfigError):
        if not data and (site := site_here(site_file)) and SiteRecords(site.private).read(model.adapter.facts.run):
            data = read_site(Path(file)).data.model_dump(mode="json")
    with suppress(ValueError):  # no data are on record, or they cannot be read
        recipe = recipe_of(Data.model_validate(data), opens_tables=False) or Recipe()
        return Trained(recipe, is_known=not (recipe.file and is_of_review(recipe.file)), file=file)
    return Trained(Recipe(), is_known=False)


def _without_word_for_none(found: Labelled, known: Sequence[str]) -> Labelled:
    """With several labels, `No Finding` is none, unless the model has that label or an image has it beside another."""
    images = found.images
    real = {name for own in images.texts if len(own) > 1 for name in own} | model_names(images.classes, known).keys()
    words = [name for name in images.classes if NO_FINDING.fullmatch(name) and name not in real]
    if images.objective != "multi_label" or not 0 < len(words) < len(images.classes):
        return found
    classes = tuple(name for name in images.classes if name not in words)
    texts = tuple(tuple(name for name in own if name not in words) for own in images.texts)
    note = f"the model has no label {listed(words)}, so these images count as having no finding"
    return replace(found, images=replace(images, classes=classes, texts=texts), notes=(*found.notes, note))
