"""The error for data that can be read in two ways."""

import json
from collections.abc import Mapping, Sequence
from typing import Annotated, Any

from pydantic import BeforeValidator

from quorate.data.reading.group_rules import as_tuple
from quorate.schemas.errors import DataError

Names = Annotated[tuple[str, ...], BeforeValidator(as_tuple)]
"""The parameters `keep` and `drop`."""

Params = Mapping[str, Any]
"""Parameters of the data sets `folder` and `csv`. The commands have options with the same names."""


class Unsure(DataError):
    """readings: the parameters that choose each, and a few words on what it does."""

    def __init__(self, message: str, readings: Sequence[tuple[Params, str]]) -> None:
        ways = (f"`{_as_yaml(params)}` to {does}" for params, does in readings)
        super().__init__(message, hint=f"in data.params, add {', or '.join(ways)}")
        self.readings = readings


def _as_yaml(params: Params) -> str:
    return ", ".join(
        f"{key}: {own if isinstance(own, str) else json.dumps(own, ensure_ascii=False)}" for key, own in params.items()
    )
