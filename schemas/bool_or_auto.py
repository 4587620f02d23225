"""The type of a key that is true, false, or left to the run."""

from typing import TYPE_CHECKING, Annotated, Literal

from pydantic import ValidationError, ValidatorFunctionWrapHandler, WrapValidator


def _with_one_message(value: object, validate: ValidatorFunctionWrapHandler) -> object:
    try:
        return validate(value)
    except ValidationError:
        raise ValueError("write true, false or auto") from None


if TYPE_CHECKING:  # methods and workers only ever get a bool, and all other code may take `auto` for true
    BoolOrAuto = bool
else:
    BoolOrAuto = Annotated[bool | Literal["auto"], WrapValidator(_with_one_message)]
