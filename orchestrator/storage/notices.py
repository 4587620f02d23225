"""Does nothing any longer. It goes with its last callers."""


def send_last_notices(*_: object) -> None:
    """Do nothing."""


send_notices_without_loop = send_last_notices
