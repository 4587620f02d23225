"""Chooses the backbone for images whose user names none. `init` and experiment files make the same choice."""

from collections.abc import Iterator
from contextlib import suppress

from quorate.data.class_names import PUBLISHED
from quorate.data.splitting.owners import owners_of, read_images
from quorate.infra import settings
from quorate.models._image_model_names import lacks_text
from quorate.models._recommended import pinned
from quorate.orchestrator.experiment import starting_model
from quorate.orchestrator.experiment.draft import Draft, Note, Respelling
from quorate.orchestrator.experiment.fitting_backbone import DOWNLOAD, fitting_backbone
from quorate.schemas.base import Choice
from quorate.schemas.errors import ConfigError, DataError
from quorate.schemas.experiment import AUTO, IMAGE_MODEL, Experiment, Model, with_fit, with_values


def choose(draft: Draft) -> Iterator[Respelling | Note]:
    """Replace `auto` by the backbone of the earlier model, or else by the one that fits the images."""
    e = draft.experiment
    if e.model.backbone.name != AUTO:
        return
    if e.start_from:
        chosen = starting_model.read(e.start_from).facts.backbone
    else:
        name, reason = _for_images(e)
        chosen = Model.model_validate(pinned(name) if name == PUBLISHED else name).backbone
        yield Note(f"no backbone is named, so a new run takes {name}: {reason}")
    backbone = Choice(name=chosen.name, params=chosen.params | e.model.backbone.params)
    yield Respelling(with_values(e, {"model.backbone": with_fit(backbone, e.model.fit)}))


def find_image_model(draft: Draft) -> Iterator[Respelling]:
    """Let `image_model` load a model of the hub that has no text tower. Its name alone does not tell."""
    backbone = draft.experiment.model.backbone
    repo = backbone.params.get("repo")
    if backbone.name == "open_clip" and isinstance(repo, str) and lacks_text(repo):
        chosen = Choice(name=IMAGE_MODEL, params=backbone.params)
        yield Respelling(with_values(draft.experiment, {"model.backbone": chosen}))


def _for_images(experiment: Experiment) -> tuple[str, str]:
    """Images that cannot be read here count as photographs."""
    if data := experiment.data:
        with suppress(ConfigError, DataError):  # the check of the data reports it
            return fitting_backbone(owners_of(read_images(data, settings.read().cache), data, seed=experiment.seed))
    return PUBLISHED, DOWNLOAD
