"""The basis of all contracts: frozen models, validated names, canonical JSON and derived seeds."""

import hashlib
import json
from collections.abc import Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from typing import TYPE_CHECKING, Annotated, Any, Literal

from pydantic import (
    BaseModel,
    BeforeValidator,
    ConfigDict,
    StringConstraints,
    ValidationError,
    ValidatorFunctionWrapHandler,
    WrapValidator,
)

from quorate.schemas.names import normalise_name

Wire = Literal[1]
WIRE: Wire = 1
"""Version of the messages between orchestrator and workers."""

NAME = r"^[a-zA-Z0-9][a-zA-Z0-9_.-]{0,63}$"
Name = Annotated[str, StringConstraints(pattern=NAME)]
"""A client, site or run: safe in a queue name, an object key and a file name."""

SHOWN = r"^[^\p{Cc}\p{Zl}\p{Zp}\u{202a}-\u{202e}\u{2066}-\u{2069}]+$"
Shown = Annotated[str, StringConstraints(min_length=1, max_length=256, pattern=SHOWN)]
"""Text from outside that is displayed, e.g. the name of a class: one line without control characters."""


def _normalised(value: Any) -> Any:
    return normalise_name(value) if isinstance(value, str) else value


Label = Annotated[Shown, BeforeValidator(_normalised)]
"""The normalised name of a class or domain, as users type it or name a folder."""

TypedName = Annotated[Name, BeforeValidator(_normalised)]
"""A Name that users type. Spaces around it and invisible characters from copying are removed."""

Sha256 = Annotated[str, StringConstraints(pattern=r"^[0-9a-f]{64}$")]

UNRESOLVED = "unresolved"
"""The context in which the loader validates an experiment. It reports the `conflicts` later, with all others."""


class Frozen(BaseModel):
    """An immutable model that accepts neither unknown fields nor nan and infinity.

    Its validation errors do not show the input, which may contain a grant, and grants are secret.
    """

    model_config = ConfigDict(frozen=True, extra="forbid", allow_inf_nan=False, hide_input_in_errors=True)


class Facts(Frozen, extra="ignore"):
    """What an event says besides its time, version and client."""


class Plugin:
    """Gives a plugin the constructor that keeps its parameters. One that reads them declares `params: Params`."""

    def __init__(self, params: Frozen) -> None:
        self.params = params


class Choice(Frozen):
    """A plugin by name (file stem, or `package.module:Class`), with parameters that the plugin validates."""

    name: str
    params: dict[str, Any] = {}


def without_params(choice: Choice, *names: str) -> Choice:
    """The same plugin without these parameters."""
    return Choice(name=choice.name, params={name: value for name, value in choice.params.items() if name not in names})


_CANONICAL = json.JSONEncoder(sort_keys=True, separators=(",", ":"), ensure_ascii=False, allow_nan=False)


def canonical(value: Any) -> bytes:
    """Canonical JSON: sorted keys, no spaces, UTF-8."""
    if isinstance(value, BaseModel):
        value = value.model_dump(mode="json")
    return _CANONICAL.encode(value).encode()


_MOST_REMEMBERED = 64 * 2**20
_last_hashed: tuple[bytes | None, str] = None, ""


def digest(data: bytes) -> str:
    """Hex sha256 of the bytes. The last result is remembered: a blob is hashed for its key, and again when stored."""
    global _last_hashed  # noqa: PLW0603
    last, sha256 = _last_hashed
    if data is not last:
        sha256 = hashlib.sha256(data).hexdigest()
        _last_hashed = (data if isinstance(data, bytes) and len(data) <= _MOST_REMEMBERED else None), sha256
    return sha256


def derive(seed: int, *purpose: str | int) -> int:
    """A 63-bit seed for one purpose, e.g. `derive(seed, base, client, "train")`.

    It depends only on the arguments, so a repeated task draws the same random numbers on every worker.
    """
    text = json.dumps([seed, *purpose]).encode()
    return int.from_bytes(hashlib.sha256(text).digest()[:8], "big") >> 1


@contextmanager
def set_to(variable: ContextVar[Any], value: object) -> Iterator[None]:
    """Give a context variable a value in this block and this thread."""
    token = variable.set(value)
    try:
        yield
    finally:
        variable.reset(token)


def _with_one_message(value: object, validate: ValidatorFunctionWrapHandler) -> object:
    try:
        return validate(value)
    except ValidationError:
        raise ValueError("write true, false or auto") from None


if TYPE_CHECKING:  # methods and workers only ever get a bool, and all other code may take `auto` for true
    BoolOrAuto = bool
else:
    BoolOrAuto = Annotated[bool | Literal["auto"], WrapValidator(_with_one_message)]
    """The type of a key that is true, false, or left to the run."""
