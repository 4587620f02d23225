"""Encodes a site's images between its description and its next task.

Features depend neither on the other sites nor on version 0, so a site need not wait for them. The run knows nothing of
this work. Its `encode` tasks find the features in the cache, and report any problem that has ended it here.
"""

import contextvars
import threading
from collections.abc import Callable
from dataclasses import dataclass, field

import structlog
import torch

from quorate.compute.lasting_threads import use_torch_threads
from quorate.data.encoding.encoding_progress import EncodingRate, Progress, Step, log_if_due, reporting_to
from quorate.schemas.withdrawals import Withdrawn
from quorate.workers.execution.cache_filler import encode_all, size_of
from quorate.workers.execution.needed_features import Need

log = structlog.get_logger()


class _StoppableProgress(Progress):
    """Raises Withdrawn before each chunk, unless the work is still wanted."""

    def __init__(self, total: int, is_wanted: Callable[[], bool]) -> None:
        super().__init__(total)
        self._is_wanted = is_wanted

    def begin(self, left: int) -> None:
        self._check()
        super().begin(left)

    def skip(self, left: int) -> None:
        self._check()
        super().skip(left)

    def _check(self) -> None:
        if not self._is_wanted():
            raise Withdrawn


@dataclass
class HeadStart:
    """The work for one run, in a thread. It uses the worker's resources, so each task must `end` it first.

    goes_on: whether the run still does, and the owner still agrees. It is asked before and after each chunk.
    """

    run: str
    needs: Callable[[], list[Need]]
    goes_on: Callable[[], bool]
    _rate: EncodingRate = field(default_factory=EncodingRate, init=False)
    _is_ended: bool = field(default=False, init=False)

    def __post_init__(self) -> None:
        work = contextvars.copy_context().run  # so that the log names the run
        self.thread = threading.Thread(target=work, args=(self._encode, torch.get_num_threads()), daemon=True)
        self.thread.start()

    def end(self) -> int:
        """Wait for the chunk under way, and return how many images were encoded."""
        self._is_ended = True
        self.thread.join()
        return self._rate.encoded

    def _is_wanted(self) -> bool:
        return not self._is_ended and self.goes_on()

    def _encode(self, threads: int) -> None:
        use_torch_threads(threads)
        try:
            needs = self.needs() if self._is_wanted() else []
            with reporting_to(self._note):
                encode_all(needs, _StoppableProgress(size_of(needs), self._is_wanted))
        except Withdrawn:
            return
        except Exception as e:  # whatever it is, a task of the run will meet it too
            log.debug("cannot encode before the run asks for it", error=f"{type(e).__name__}: {e}")

    def _note(self, step: Step) -> None:
        log_if_due(step, self._rate)
        if not (step.is_kept and self._is_wanted()):
            raise Withdrawn
