"""Threads that last as long as the process.

cuDNN's plans, oneDNN's kernels and MKL's buffers belong to a thread. A new thread builds them again, and PyTorch never
frees the plans of one that has ended.
"""

import os
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import CancelledError, Future, ThreadPoolExecutor, wait
from contextvars import ContextVar, copy_context
from functools import cache, partial
from itertools import islice
from threading import Event

import torch

spare_threads = ContextVar("spare_threads", default=1)
"""How many threads torch had before `training.one_thread` took them away."""

MOST_IMAGES = 20_000
"""Jobs on so many images run at a time, but at least two. So more cores do not multiply the memory of large owners."""

_abandoned = ContextVar[Event | None]("abandoned", default=None)


def threads_for(images: int, threads: int) -> int:
    """Return how many of the threads take jobs on so many images each."""
    return min(threads, max(2, MOST_IMAGES // max(1, images)))


def side_by_side[T](jobs: Iterable[Callable[[], T]], images: int = 0) -> Iterator[T]:
    """Yield the results in order, computed with one of the spare threads each. So they do not depend on how many.

    Only a few jobs are taken at a time, which bounds their memory. Jobs within a job run one after the other.
    images: the most that a job works on.
    """
    threads, rest, abandoned = threads_for(images, spare_threads.get()), iter(jobs), Event()
    while some := list(islice(rest, 2 * threads if threads > 1 else 1)):
        if len(some) == 1:
            yield some.pop()()
        else:
            calls = [partial(copy_context().run, _on_one_thread, job, abandoned) for job in some]
            yield from run_all(calls, "jobs", threads, abandoned)


def stop_if_abandoned() -> None:
    """Raise CancelledError in a job of `side_by_side` whose caller no longer waits for it, as after Ctrl-C."""
    if (abandoned := _abandoned.get()) and abandoned.is_set():
        raise CancelledError


def _on_one_thread[T](job: Callable[[], T], abandoned: Event) -> T:
    spare_threads.set(1)
    _abandoned.set(abandoned)
    return job()


def run_all[T](jobs: Iterable[Callable[[], T]], pool: str, size: int, abandoned: Event | None = None) -> list[T]:
    """The results of the jobs, computed by the pool of this name and size. Each of its threads has one torch thread.

    If a job fails or the caller is interrupted, the jobs that have begun still run to their end, and no other begins.
    abandoned: is set in that case, so that long jobs can stop early.
    """
    threads, futures = _pool(pool, size, os.getpid()), list[Future[T]]()
    try:
        futures.extend(map(threads.submit, jobs))
        return list(map(Future.result, futures))
    except BaseException:
        if abandoned:
            abandoned.set()
        raise
    finally:
        wait([future for future in futures if not future.cancel()])
        futures.clear()  # a failed one would keep this frame, and the tensors of its job, in a cycle


@cache
def _pool(name: str, size: int, _process: int) -> ThreadPoolExecutor:
    """A forked process has none of its parent's threads, so it gets pools of its own."""
    return ThreadPoolExecutor(size, name, initializer=use_torch_threads, initargs=(1,))


def use_torch_threads(count: int) -> None:
    """Give this thread so many torch threads. Threads that have not used torch yet get that number too."""
    torch.get_num_threads()  # at its first use of torch, a thread takes the number that any thread has set last
    torch.set_num_threads(count)
