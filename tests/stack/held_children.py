"""A worker whose new child processes stop before they load, while the file that HOLD_CHILDREN names exists."""

import os
import signal
import sys

from quorate.workers import celery_worker


def hold() -> None:
    if os.path.exists(os.environ["HOLD_CHILDREN"]):
        os.kill(os.getpid(), signal.SIGSTOP)


if __name__ == "__main__":
    os.register_at_fork(after_in_child=hold)
    sys.exit(celery_worker.run())
