"""What a stored run has done without recording it. It follows from the `code_version` that began the run.

So its report and its model stay as they were.
"""

import re


def repeats_constants(code_version: str) -> bool:
    """Whether the moments of a narrow gate were in every masked update, as numbers of 32 bits."""
    return _is_before(code_version, 31)


def calibrates_without_folds(code_version: str) -> bool:
    """Whether the temperature comes from the validation images, even if the run has folds."""
    return _is_before(code_version, 33)


def lacks_visitor_counts(code_version: str) -> bool:
    """Whether the workers may have sent no counts for choosing the model of visitors."""
    return _is_before(code_version, 33)


def has_one_prior_temperature(code_version: str) -> bool:
    """Whether a tuned tower with two classes has the prior temperature of all other models."""
    return _is_before(code_version, 37)


def always_splits_numbers(code_version: str) -> bool:
    """Whether all wide numbers were masked in parts of 32 bits. Later runs record it if theirs were."""
    return bool(code_version) and _is_before(code_version, 38)


def rounds_wide_numbers(code_version: str) -> bool:
    """Whether the owners rounded their numbers to float32 before they masked them in 64 bits."""
    return _is_before(code_version, 39) and not _is_before(code_version, 38)


def ignores_unfilled_folds(code_version: str) -> bool:
    """Whether a masked run kept its folds although a rare class did not fill them."""
    return _is_before(code_version, 39)


def _is_before(code_version: str, minor: int) -> bool:
    """Whether it is older than 0.<minor>. The first runs have no version, and any other text is today's."""
    found = re.match(r"0\.(\d{1,4})\b", code_version)
    return int(found[1]) < minor if found else not code_version
