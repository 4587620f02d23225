"""How runs of formats 1 to 11 read their images. They searched for each row by name, and took doubtful labels."""

from quorate.schemas.experiment import Data, Experiment


def as_read(data: Data, experiment: Experiment) -> Data:
    """Return the data that give a run the images with which it began. A new run gets them as they are."""
    return lenient(data) if "defaults" in experiment.legacy else data


def lenient(data: Data) -> Data:
    """Return the data as these formats read them."""
    test = data.test and data.test.model_copy(update={"params": _params(data.test.name, data.test.params)})
    return data.model_copy(update={"params": _params(data.name, data.params), "test": test})


def _params(name: str, params: dict[str, object]) -> dict[str, object]:
    return params | {"lenient": True} if name in ("csv", "folder") else params
