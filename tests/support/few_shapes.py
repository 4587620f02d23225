"""Reading an experiment draws its `shapes`, and those of an example take up to half a minute. Tests draw fewer."""

from collections.abc import Iterable, Mapping
from typing import Any

from quorate.infra.formats.yaml_files import Document
from quorate.orchestrator.experiment.loader import parse_experiment
from quorate.orchestrator.experiment.shipped import shipped
from quorate.schemas.experiment import Experiment

PER_CLASS = {"data": 10, "public": 3}


def few_shapes(values: Mapping[str, Any], most: int = 10) -> dict[str, Any]:
    """The changes to an experiment's values that draw at most so many images of each class and style."""
    drawn = [key for key in PER_CLASS if isinstance(values.get(key), Mapping) and values[key].get("name") == "shapes"]
    return {key: {"params": {"per_class": min(PER_CLASS[key], most)}} for key in drawn}


def draw_fewer(document: Document, most: int = 10) -> None:
    for key, changes in few_shapes(document.values, most).items():
        document.set(f"{key}.params.per_class", str(changes["params"]["per_class"]))


def changes_of_example(name: str) -> dict[str, Any]:
    return few_shapes(Document(shipped(name)).values)


def read_example(name: str, settings: Iterable[str] = (), most: int = 10) -> Experiment:
    """settings: as `--set` takes them."""
    file = shipped(name)
    document = Document(file)
    for setting in settings:
        document.set(*setting.split("=", 1))
    draw_fewer(document, most)
    return parse_experiment(document, file.parent)
