"""Does nothing any longer. It goes with its last caller."""


def about_first_sum(*_: object) -> str:
    """Return nothing."""
    return ""
