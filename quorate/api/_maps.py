"""The rows of `Result.maps`."""

from typing import Any

from quorate.api.image_inputs import Images, temporary_files
from quorate.compute.standard_settings import standard_settings
from quorate.data.encoding.backbone_input import read_input
from quorate.learning.inference.classifier import Classifier, readable
from quorate.learning.inference.heat_maps import Mapper
from quorate.schemas.errors import ConfigError
from quorate.schemas.validation_errors import shorten


@standard_settings()
def map_rows(model: Classifier, images: Images, of: str | None) -> list[dict[str, Any]]:
    """A row for each image. Raises DataError, ConfigError."""
    classes, rows = model.facts.classes, []
    if of is not None and of not in classes:
        raise ConfigError(f"the model has no class {of!r}", hint=f"its classes: {shorten(', '.join(classes))}")
    mapper = Mapper(model)
    with temporary_files(images) as files:
        for file, found in zip(files, readable(model.classify(files)), strict=True):
            column = int(found.argmax()) if of is None else classes.index(of)
            made = mapper(read_input(file, model.features.backbone)[1], classes[column])
            answer = {"class": classes[column], "probability": float(found[column])}
            rows.append(answer | {"image": made.image, "map": made.heat, "warning": None})
    return rows
