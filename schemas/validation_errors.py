"""Turns pydantic's validation errors into one line with the key, and the nearest known key for a misspelt one."""

import re
from collections.abc import Callable, Collection, Iterable, Mapping
from difflib import get_close_matches
from typing import Any, get_args

from pydantic import BaseModel, ValidationError
from pydantic_core import ErrorDetails

from quorate.schemas.base import NAME, SHOWN
from quorate.schemas.errors import ConfigError
from quorate.schemas.input_parsing import Location, Spelling, parse_input

LONGEST = 80
"""Characters of a name in a message, at most."""

MOST = 4
"""Errors of a document in a message, at most."""

TRAINING_KEYS = {"lr": "lr", "learning_rate": "lr", "epochs": "epochs", "batch": "batch", "batch_size": "batch"}
"""What people write at the top of an experiment, and the parameter of a method that they mean."""

NEEDED = {
    "int": "is not a whole number",
    "float": "is not a number",
    "bool": "is neither true nor false",
    "string": "is not a text",
    "path": "is not a path",
    "tuple": "is not a list such as [a, b]",
    "list": "is not a list such as [a, b]",
    "dict": "is not a mapping such as {key: value}",
    "model": "is not a mapping such as {key: value}",
}
"""What is wrong with a value, by the expected type."""

PATTERNS = {
    NAME: "a name of letters, digits, _ . and - (64 at most, the first a letter or digit)",
    SHOWN: "one line of text",
}
"""Descriptions of patterns."""


def parse[M: BaseModel](
    model: type[M],
    document: Mapping[str, Any],
    where: str | Callable[[Location], str],
    spelling: Spelling = lambda _: None,
    context: object = None,
) -> M:
    """Validate a document that a user wrote. Raises ConfigError.

    where: the name of the document, or a function that returns where a value is in it. spelling: see Spelling.
    context: for the model's validators.
    """
    try:
        return parse_input(model, document, spelling, context)
    except ValidationError as e:
        first, *others = _relevant_errors(e)
        at = where if isinstance(where, str) else where(first["loc"])
        texts = [_text(error, model, shown=True) for error in others[: MOST - 1]]
        more = [f"and {len(others) - len(texts)} more"] if len(others) > len(texts) else []
        raise ConfigError("; ".join([f"{at}: {_text(first, model, shown=True)}", *texts, *more])) from None


def error_text(error: ValidationError, model: type[BaseModel], *, shown: bool = False) -> str:
    """The main error in words. shown: whether they may contain the value; it may be a grant, which is secret."""
    return _text(main_error(error), model, shown=shown)


def main_error(error: ValidationError) -> ErrorDetails:
    """The first unknown key, or else the first error: a missing key is often an unknown one, misspelt."""
    errors = error.errors()
    return next((e for e in errors if e["type"] == "extra_forbidden"), errors[0])


def _relevant_errors(error: ValidationError) -> list[ErrorDetails]:
    """The main error, and one error for each other location, without missing keys beside unknown ones."""
    errors, main = error.errors(), main_error(error)
    unknown_in = {e["loc"][:-1] for e in errors if e["type"] == "extra_forbidden"}
    relevant = {main["loc"]: main}
    for e in errors:
        if not (e["type"] == "missing" and e["loc"][:-1] in unknown_in):
            relevant.setdefault(e["loc"], e)
    return list(relevant.values())


def _text(error: ErrorDetails, model: type[BaseModel], *, shown: bool) -> str:
    where = shorten(".".join(shorten(str(part)) for part in error["loc"] if part != "[key]"), 2 * LONGEST)
    if error["type"] == "extra_forbidden":
        known = _keys_beside(model, error["loc"])
        if "method" in known and (parameter := TRAINING_KEYS.get(where)):
            return f"unknown key {where!r}, did you mean 'method.params.{parameter}' of a method such as fedavg?"
        near = get_close_matches(shorten(str(error["loc"][-1])), known, n=1)
        return f"unknown key {where!r}" + (f", did you mean {near[0]!r}?" if near else f"; known: {', '.join(known)}")
    message = (_plain_text(error) if shown else None) or error["msg"].removeprefix("Value error, ")
    return f"{where}: {message}" if where else message


def _plain_text(error: ErrorDetails) -> str | None:
    """The error in the terms of YAML; None if pydantic's message is clear."""
    if error["type"] == "string_pattern_mismatch" and (needed := PATTERNS.get(error["ctx"]["pattern"])):
        return f"{shorten(repr(error['input']))} is not {needed}"
    kind, _, problem = error["type"].partition("_")
    if kind == "missing":
        return "has no value"
    if problem not in ("type", "parsing", "from_float", "parsing_size") or kind not in NEEDED:
        return None
    value = error["input"]
    if value is None:
        return "has no value"
    hint = f"; write {value.replace(',', '.')}" if re.fullmatch(r"[-+]?[0-9]+,[0-9]+", str(value)) else ""
    text = shorten(repr(value) if isinstance(value, str) else str(value))
    return f"{text} {NEEDED[kind]}{hint}"


def suggestion(word: str, known: Iterable[str]) -> str:
    """A hint with the nearest known word, or with all known words."""
    known = list(known)
    near = get_close_matches(shorten(word), known, n=1)
    return f"did you mean {near[0]!r}?" if near else f"there are: {', '.join(known) or 'none'}"


def shorten(text: str, length: int = LONGEST) -> str:
    """The text, or its beginning if it is too long."""
    return text if len(text) <= length else f"{text[: length - 1]}…"


def types_in(annotation: Any) -> list[Any]:
    """An annotation and all types in it: for `Path | None` itself, Path and None."""
    return [annotation, *(t for argument in get_args(annotation) for t in types_in(argument))]


def _keys_beside(model: type[BaseModel], location: Collection[int | str]) -> list[str]:
    """The known keys of the mapping that contains the location."""
    models: list[type[BaseModel]] = [model]
    for part in list(location)[:-1]:
        fields = [field for m in models if (field := m.model_fields.get(str(part)))]
        inner = [t for field in fields for t in types_in(field.annotation) if isinstance(t, type)]
        models = [t for t in inner if issubclass(t, BaseModel)] or models  # a part may also name a member of a union
    return list(dict.fromkeys(name for m in models for name in m.model_fields))
