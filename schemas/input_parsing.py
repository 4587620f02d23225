"""Validates values that users typed, and corrects clear mistakes: a single value for a list, or a number for a name.

Ambiguous values are refused.
"""

import re
from collections.abc import Callable, Iterator, Mapping, Sequence
from copy import deepcopy
from typing import Any

from pydantic import BaseModel, ValidationError
from pydantic_core import ErrorDetails, InitErrorDetails, PydanticCustomError

Location = tuple[int | str, ...]
"""The path to a value, e.g. ("rounds", "quorum")."""

Spelling = Callable[[Location], str | None]
"""Returns the text of a value in its document, e.g. `007` for the number 7; None if it is unknown."""

MOST_PASSES = 8
"""How often values are corrected and validated again, because pydantic may not report all errors at once."""

THOUSANDS = re.compile(r"[-+]?[1-9][0-9]{0,2}(\.[0-9]{3})+")
"""Numbers such as 1.000, which is one in English and a thousand in German."""


def parse_input[M: BaseModel](
    model: type[M], values: Mapping[str, Any], spelling: Spelling, context: object = None
) -> M:
    """Validate the values that a user typed, after correcting them. Raises ValidationError."""
    corrected = deepcopy(dict(values))
    for _ in range(MOST_PASSES):
        try:
            parsed = model.model_validate(corrected, context=context)
        except ValidationError as e:
            if not any([_correct(corrected, error, spelling) for error in e.errors()]):  # a list: corrects all
                raise
        else:
            _refuse_ambiguous(model, corrected, parsed, spelling)
            return parsed
    return model.model_validate(corrected, context=context)


def _correct(values: Any, error: ErrorDetails, spelling: Spelling) -> bool:
    """Correct a refused value in place. Returns whether that was possible."""
    value, kind = error["input"], error["type"]
    is_scalar = isinstance(value, str | int | float)
    if kind in ("tuple_type", "list_type") and is_scalar:
        corrected: Any = [value]
    elif kind in ("string_type", "path_type") and is_scalar:
        corrected = spelling(error["loc"]) or str(value)
    elif kind == "model_type" and isinstance(value, str):
        corrected = {"name": value}  # a plugin without params
    elif kind == "model_type" and value is None:
        corrected = {}  # a key without a value
    else:
        return False
    *parents, last = error["loc"]
    for part in parents:
        values = _inner(values, part)
    if _inner(values, last) is values:
        return False
    values[last] = corrected
    return True


def _inner(values: Any, part: int | str) -> Any:
    """The value under a key. pydantic also names the member of a union in a location: then the values themselves."""
    exists = part in values if isinstance(values, dict) else isinstance(values, list) and isinstance(part, int)
    return values[part] if exists else values


def _refuse_ambiguous(model: type[BaseModel], values: Any, result: BaseModel, spelling: Spelling) -> None:
    """Refuse booleans instead of numbers, and numbers that can be read in two ways. Raises ValidationError."""
    for location, value, parsed in _scalars(values, result, ()):
        text = spelling(location) or str(value)
        if isinstance(parsed, bool) or not isinstance(parsed, int | float):
            continue
        if isinstance(value, bool):
            error = PydanticCustomError("no_number", "{text} is not a number", {"text": text.lower()})
        elif isinstance(parsed, int) and not isinstance(value, int) and THOUSANDS.fullmatch(text):
            message = "{text} may mean {one} or {many}: write one of these"
            context = {"text": text, "one": parsed, "many": text.replace(".", "")}
            error = PydanticCustomError("thousands", message, context)
        else:
            continue
        raise ValidationError.from_exception_data(
            model.__name__, [InitErrorDetails(type=error, loc=location, input=value)], hide_input=True
        )


def _scalars(value: Any, parsed: Any, location: Location) -> Iterator[tuple[Location, Any, Any]]:
    """(location, value, parsed value) of each scalar in a value."""
    parsed = dict(parsed) if isinstance(parsed, BaseModel) else parsed
    if isinstance(value, Mapping) and isinstance(parsed, Mapping):
        for key in value.keys() & parsed.keys():
            yield from _scalars(value[key], parsed[key], (*location, key))
    elif isinstance(value, list) and isinstance(parsed, Sequence):
        for i, (inner, parsed_inner) in enumerate(zip(value, parsed, strict=False)):
            yield from _scalars(inner, parsed_inner, (*location, i))
    else:
        yield location, value, parsed
