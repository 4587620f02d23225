"""Threads that last as long as the process.

cuDNN's plans, oneDNN's kernels and MKL's buffers belong to a thread. A new thread builds them again, and PyTorch never
frees the plans of one that has ended.
"""

import os
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import Future, ThreadPoolExecutor, wait
from contextvars import ContextVar, copy_context
from functools import cache, partial
from itertools import islice
from typing import TypeVar

import torch

T = TypeVar("T")

spare_threads = ContextVar("spare_threads", default=1)
"""How many threads torch had before `training.one_thread` took them away."""


def side_by_side(jobs: Iterable[Callable[[], T]]) -> Iterator[T]:
    """Yield the results in order, computed with one of the spare threads each. So they do not depend on how many.

    Only a few jobs are taken at a time, which bounds their memory. Jobs within a job run one after the other.
    """
    threads, rest = spare_threads.get(), iter(jobs)
    while some := list(islice(rest, 2 * threads if threads > 1 else 1)):
        if len(some) == 1:
            yield some.pop()()
        else:
            yield from run_all([partial(copy_context().run, _on_one_thread, job) for job in some], "jobs", threads)


def _on_one_thread(job: Callable[[], T]) -> T:
    spare_threads.set(1)
    return job()


def run_all(jobs: Iterable[Callable[[], T]], pool: str, size: int) -> list[T]:
    """The results of the jobs, computed by the pool of this name and size. Each of its threads has one torch thread.

    If a job fails or the caller is interrupted, the jobs that have begun still run to their end, and no other begins.
    """
    threads, futures = _pool(pool, size, os.getpid()), list[Future[T]]()
    try:
        futures.extend(map(threads.submit, jobs))
        return list(map(Future.result, futures))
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
