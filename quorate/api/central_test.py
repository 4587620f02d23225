"""The argument `test` of `train` and `init`: one test set for all owners."""

import os
from collections.abc import Mapping
from dataclasses import replace
from pathlib import Path
from typing import Any

from quorate.discovery.show.central_test import CentralSource
from quorate.schemas.errors import ConfigError
from quorate.schemas.scores.central_test import CENTRAL_TEST


def named_test(test: Any) -> CentralSource | None:
    """The folder or the table that `init` has got. Raises ConfigError."""
    if test is None:
        return None
    if not isinstance(test, str | os.PathLike):
        message = f"init takes the path of a folder or a table as `test`, not {type(test).__name__}"
        raise ConfigError(message, hint="for datasets, call quorate.train(owners, test=dataset)")
    return CentralSource(Path(os.path.expanduser(test)))


def copied_test(test: Any, classes: Any, cache: Path) -> CentralSource | None:
    """Copy the dataset that `train` has got, as that of an owner is copied. Raises ConfigError, DataError."""
    from quorate.api.dataset_copy import copy_datasets  # noqa: PLC0415  it loads torch

    if test is None:
        return None
    if isinstance(test, Mapping):
        raise ConfigError("`test` is a dict, and not one dataset", hint="pass one split, as in test=dataset['test']")
    table, choices = copy_datasets({CENTRAL_TEST: test}, classes, cache)
    return CentralSource(table, replace(choices, columns={**choices.columns, "client": None, "split": None}))
