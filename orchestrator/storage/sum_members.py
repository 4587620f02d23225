"""Does nothing any longer. It goes with its last caller."""


def keep(*_: object) -> None:
    """Do nothing."""


note = keep
