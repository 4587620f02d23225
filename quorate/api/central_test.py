"""The argument `test` of `init`: one test set for all owners."""

import os
from pathlib import Path
from typing import Any

from quorate.discovery.show.central_test import CentralSource
from quorate.schemas.errors import ConfigError


def named_test(test: Any) -> CentralSource | None:
    """The folder or the table that `init` has got. Raises ConfigError."""
    if test is None:
        return None
    if not isinstance(test, str | os.PathLike):
        message = f"init takes the path of a folder or a table as `test`, not {type(test).__name__}"
        raise ConfigError(message, hint="for datasets, call quorate.train(owners, test=dataset)")
    return CentralSource(Path(os.path.expanduser(test)))
