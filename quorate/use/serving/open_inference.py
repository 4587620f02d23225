"""The messages of the Open Inference Protocol (KServe's "V2") in its REST form, with JSON or binary tensors."""

import base64
import json
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from itertools import islice
from typing import Any, Literal

from pydantic import BaseModel, ValidationError

from quorate import __version__
from quorate.learning.inference.classifier import Answer, Classifier
from quorate.schemas.validation_errors import shorten
from quorate.use.predicting.ranking import has_labels
from quorate.use.serving import binary_tensors

SERVER = {"name": "quorate", "version": __version__, "extensions": [binary_tensors.EXTENSION]}

MOST_IMAGES = 16
"""In one request."""

MOST_VALUES = 1000
"""In the JSON of a request. Parsed, millions of numbers would take many times the memory of their text."""

EXPECTED = "send one input `image` of datatype BYTES and shape [N], with N image files in base64 or as binary data"


class _Tensor(BaseModel):
    name: Literal["image"]
    datatype: Literal["BYTES"]
    shape: list[int]


class _Input(_Tensor):
    data: list[str] | list[tuple[str]]


class _Wanted(BaseModel):
    name: str


class _Request(BaseModel):
    id: str | None = None
    inputs: tuple[_Input]
    outputs: list[_Wanted] | None = None


class _Size(BaseModel):
    binary_data_size: int


class _BinaryInput(_Tensor):
    parameters: _Size


class _OutputForm(BaseModel):
    binary_data: bool | None = None
    classification: Literal[0] = 0  # another extension, whose answer has another meaning


class _BinaryWanted(_Wanted):
    parameters: _OutputForm = _OutputForm()


class _DefaultForm(BaseModel):
    binary_data_output: bool = False


class _BinaryRequest(BaseModel):
    id: str | None = None
    inputs: tuple[_BinaryInput]
    outputs: list[_BinaryWanted] | None = None
    parameters: _DefaultForm = _DefaultForm()

    def wants_binary(self, name: str) -> bool:
        own = next((output.parameters.binary_data for output in self.outputs or () if output.name == name), None)
        return self.parameters.binary_data_output if own is None else own


@dataclass(frozen=True)
class Inference:
    """A checked request. files: the bytes of its images. outputs: the names of those that it wants.

    binary_outputs: those of them that it wants as binary data, in the same order.
    """

    id: str | None
    files: list[bytes]
    outputs: list[str]
    binary_outputs: Sequence[str] = ()


@dataclass(frozen=True)
class _Output:
    """shape: for one image. values: those of one image, flat."""

    datatype: str
    shape: tuple[int, ...]
    values: Callable[[Answer], list[Any]]

    def flat(self, answers: Sequence[Answer]) -> list[Any]:
        return [value for answer in answers for value in self.values(answer)]

    def packed(self, answers: Sequence[Answer]) -> bytes:
        return binary_tensors.packed(self.datatype, self.flat(answers))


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

    def parse(self, body: bytes, json_length: str | None = None) -> Inference:
        """The request in a body. json_length: the header of one with binary data. Raises ValueError with the reason.

        A request in JSON alone gets JSON alone, whatever its parameters say: plain clients rely on it.
        """
        text, data = (body, memoryview(b"")) if json_length is None else binary_tensors.split(body, json_length)
        if json_length is None or not (data or b'"binary_data_size"' in text):
            request = _validated(text, _Request)
            wanted = self._wanted(request)
            return Inference(request.id, _files(request.inputs[0]), wanted)
        binary = _validated(text, _BinaryRequest)
        wanted = self._wanted(binary)
        as_binary = [name for name in wanted if binary.wants_binary(name)]
        return Inference(binary.id, _binary_files(binary.inputs[0], data), wanted, as_binary)

    def _wanted(self, request: _Request | _BinaryRequest) -> list[str]:
        wanted = list(dict.fromkeys(output.name for output in request.outputs or ())) or list(self._outputs)
        if unknown := [name for name in wanted if name not in self._outputs]:
            raise ValueError(f"the model has no output {shorten(unknown[0])!r}, only {', '.join(self._outputs)}")
        return wanted

    def response(self, request: Inference, answers: Sequence[Answer]) -> dict[str, Any]:
        """The outputs that the request wants. Of the binary ones it has only the size."""
        return {
            "model_name": self.name,
            "model_version": self.version,
            **({} if request.id is None else {"id": request.id}),
            "outputs": [self._tensor(name, answers, name in request.binary_outputs) for name in request.outputs],
        }

    def binary_data(self, request: Inference, answers: Sequence[Answer]) -> bytes:
        """What follows the JSON of the response."""
        return b"".join(self._outputs[name].packed(answers) for name in request.binary_outputs)

    def _tensor(self, name: str, answers: Sequence[Answer], is_binary: bool) -> dict[str, Any]:
        output = self._outputs[name]
        tensor = {"name": name, "datatype": output.datatype, "shape": [len(answers), *output.shape]}
        if is_binary:
            return {**tensor, "parameters": {"binary_data_size": len(output.packed(answers))}}
        return {**tensor, "data": output.flat(answers)}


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


def _validated[Form: (_Request, _BinaryRequest)](body: bytes, form: type[Form]) -> Form:
    if sum(map(body.count, (b",", b"[", b"{"))) > MOST_VALUES:
        raise ValueError(f"the body is not JSON with at most {MOST_VALUES} values: {EXPECTED}")
    try:
        return form.model_validate_json(body)
    except ValidationError as e:
        first = e.errors(include_input=False)[0]
        where = ".".join(map(str, first["loc"][: 3 + ("parameters" in first["loc"])])) or "the body"
        raise ValueError(f"{where}: {first['msg']}; {EXPECTED}") from None


def _files(tensor: _Input) -> list[bytes]:
    texts = [item if isinstance(item, str) else item[0] for item in tensor.data]
    _check_count(tensor, len(texts))
    try:
        return [base64.b64decode(text.replace("\n", "").replace("\r", ""), validate=True) for text in texts]
    except ValueError:
        raise ValueError(f"the data is not base64, or is truncated: {EXPECTED}") from None


def _binary_files(tensor: _BinaryInput, data: memoryview) -> list[bytes]:
    if (size := tensor.parameters.binary_data_size) != len(data):
        raise ValueError(f"binary_data_size is {shorten(str(size))}, but {len(data)} bytes follow the JSON")
    elements = binary_tensors.elements(data)
    files = list(islice(elements, MOST_IMAGES))
    if next(elements, None) is not None:  # there may be millions of empty ones
        raise ValueError(f"a request has 1 to {MOST_IMAGES} images, and this one has more")
    _check_count(tensor, len(files))
    return files


def _check_count(tensor: _Tensor, count: int) -> None:
    if not 1 <= count <= MOST_IMAGES:
        raise ValueError(f"a request has 1 to {MOST_IMAGES} images, and this one has {count}")
    if tensor.shape not in ([count], [count, 1]):
        raise ValueError(f"the shape {shorten(str(tensor.shape))} does not fit the data, which has [{count}]")
