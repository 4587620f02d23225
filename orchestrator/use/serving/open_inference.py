"""The messages of the Open Inference Protocol (KServe's "V2") in its REST form, without extensions."""

import base64
import json
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Any, Literal

from pydantic import BaseModel, ValidationError

from quorate import __version__
from quorate.orchestrator.use.predicting.ranking import has_labels
from quorate.schemas.validation_errors import shorten
from quorate.workers.inference._answer import Answer
from quorate.workers.inference.classifier import Classifier

SERVER = {"name": "quorate", "version": __version__, "extensions": []}

MOST_IMAGES = 16
"""In one request."""

MOST_VALUES = 1000
"""In the JSON of a request. Parsed, millions of numbers would take many times the memory of their text."""

EXPECTED = "send one input `image` of datatype BYTES and shape [N], with N image files in base64"


class _Input(BaseModel):
    name: Literal["image"]
    datatype: Literal["BYTES"]
    shape: list[int]
    data: list[str] | list[tuple[str]]


class _Wanted(BaseModel):
    name: str


class _Request(BaseModel):
    id: str | None = None
    inputs: tuple[_Input]
    outputs: list[_Wanted] | None = None


@dataclass(frozen=True)
class Inference:
    """A checked request. files: the bytes of its images. outputs: the names of those that it wants."""

    id: str | None
    files: list[bytes]
    outputs: list[str]


@dataclass(frozen=True)
class _Output:
    """shape: for one image. values: those of one image, flat."""

    datatype: str
    shape: tuple[int, ...]
    values: Callable[[Answer], list[Any]]


class Protocol:
    """The messages for one model. flags: the names of those that it has."""

    def __init__(self, model: Classifier, flags: Sequence[str]) -> None:
        self.name, self.version, self._classes = model.facts.run, str(model.facts.version), model.facts.classes
        self._outputs = _outputs(model, flags)

    def metadata(self) -> dict[str, Any]:
        """The model's inputs and outputs, and as a property its classes in the order of `probabilities`."""
        outputs = [{"name": n, "datatype": o.datatype, "shape": [-1, *o.shape]} for n, o in self._outputs.items()]
        return {
            "name": self.name,
            "versions": [self.version],
            "platform": "quorate",
            "inputs": [{"name": "image", "datatype": "BYTES", "shape": [-1]}],
            "outputs": outputs,
            "properties": {"classes": json.dumps(self._classes, ensure_ascii=False)},
        }

    def parse(self, body: bytes) -> Inference:
        """The request in a body. Raises ValueError with the reason."""
        request = _validated(body)
        wanted = list(dict.fromkeys(output.name for output in request.outputs or ())) or list(self._outputs)
        if unknown := [name for name in wanted if name not in self._outputs]:
            raise ValueError(f"the model has no output {shorten(unknown[0])!r}, only {', '.join(self._outputs)}")
        return Inference(request.id, _files(request.inputs[0]), wanted)

    def response(self, request: Inference, answers: Sequence[Answer]) -> dict[str, Any]:
        """The outputs that the request wants."""
        return {
            "model_name": self.name,
            "model_version": self.version,
            **({} if request.id is None else {"id": request.id}),
            "outputs": [self._tensor(name, answers) for name in request.outputs],
        }

    def _tensor(self, name: str, answers: Sequence[Answer]) -> dict[str, Any]:
        output = self._outputs[name]
        data = [value for answer in answers for value in output.values(answer)]
        return {"name": name, "datatype": output.datatype, "shape": [len(answers), *output.shape], "data": data}


def _outputs(model: Classifier, flags: Sequence[str]) -> dict[str, _Output]:
    classes = model.facts.classes

    def labels(answer: Answer) -> list[bool]:
        found = set(model.labels(answer.probabilities.tolist()))
        return [name in found for name in classes]

    def flag(name: str) -> _Output:
        return _Output("BOOL", (), lambda answer: [getattr(answer, name)])

    return {
        "class": _Output("BYTES", (), lambda answer: [classes[int(answer.probabilities.argmax())]]),
        "probabilities": _Output("FP32", (len(classes),), lambda answer: answer.probabilities.tolist()),
        **({"labels": _Output("BOOL", (len(classes),), labels)} if has_labels(model) else {}),
        **{name: flag(name) for name in flags},
    }


def _validated(body: bytes) -> _Request:
    if sum(map(body.count, (b",", b"[", b"{"))) > MOST_VALUES:
        raise ValueError(f"the body is not JSON with at most {MOST_VALUES} values: {EXPECTED}")
    try:
        return _Request.model_validate_json(body)
    except ValidationError as e:
        first = e.errors(include_input=False)[0]
        where = ".".join(map(str, first["loc"][:3])) or "the body"
        raise ValueError(f"{where}: {first['msg']}; {EXPECTED}") from None


def _files(tensor: _Input) -> list[bytes]:
    texts = [item if isinstance(item, str) else item[0] for item in tensor.data]
    if not 1 <= len(texts) <= MOST_IMAGES:
        raise ValueError(f"a request has 1 to {MOST_IMAGES} images, and this one has {len(texts)}")
    if tensor.shape not in ([len(texts)], [len(texts), 1]):
        raise ValueError(f"the shape {shorten(str(tensor.shape))} does not fit the data, which has [{len(texts)}]")
    try:
        return [base64.b64decode(text.replace("\n", "").replace("\r", ""), validate=True) for text in texts]
    except ValueError:
        raise ValueError(f"the data is not base64, or is truncated: {EXPECTED}") from None
