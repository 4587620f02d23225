"""The error for data that can be read in two ways."""

import json
from collections.abc import Iterable, Mapping, Sequence
from typing import Annotated, Any

from pydantic import BeforeValidator

from quorate.data.findings import Finding
from quorate.data.reading.group_rules import as_tuple
from quorate.schemas.errors import DataError

Names = Annotated[tuple[str, ...], BeforeValidator(as_tuple)]
"""The parameters `keep` and `drop`."""

Params = Mapping[str, Any]
"""Parameters of the data sets `folder` and `csv`. The commands have options with the same names."""

FOREIGN_PATHS = "foreign paths"
"""The kind of the warning on a table without labels, whose paths lead into other folders than those of its images."""


class Unsure(DataError):
    """readings: the parameters that choose each, and a few words on what it does."""

    def __init__(self, message: str, readings: Sequence[tuple[Params, str]]) -> None:
        ways = (f"`{_as_yaml(params)}` to {does}" for params, does in readings)
        super().__init__(message, hint=f"in data.params, add {', or '.join(ways)}")
        self.readings = readings

    def as_warning(self, kind: str) -> Finding:
        """Return the doubt as a finding, with which a run that has begun can go on."""
        return Finding(kind, self.message, self.hint, readings=self.readings)


def foreign_paths(findings: Iterable[Finding]) -> list[DataError]:
    """Return an error for each table that may give the images the patients of others. No new run may begin so."""
    return [DataError(own.text, hint=own.fix) for own in findings if own.kind == FOREIGN_PATHS]


def _as_yaml(params: Params) -> str:
    return ", ".join(
        f"{key}: {own if isinstance(own, str) else json.dumps(own, ensure_ascii=False)}" for key, own in params.items()
    )
