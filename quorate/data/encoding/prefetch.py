"""Threads that prepare the next images while the present ones are encoded."""

import contextvars
import threading
from collections.abc import Callable, Generator, Iterator
from concurrent.futures import ThreadPoolExecutor

import torch

from quorate.compute.lasting_threads import run_all, use_torch_threads
from quorate.infra.cores import usable_cores

MAX_DECODERS = 16
"""Most threads that read and decode. Each may hold one decoded image."""

MAX_CALLERS = 256
"""Most threads in `run_to_end` at the same time; others wait. A thread is started only if none is idle."""


def prefetch[T](items: Iterator[T], *, threaded: bool = True) -> Generator[T]:
    """The items in order. If threaded, another thread computes each one while the one before it is used.

    An exception of the iterator is raised in its place in the order.
    """
    context = contextvars.copy_context()  # so that log lines from the thread name the task, too
    get_threads, set_threads, this_thread = torch.get_num_threads, torch.set_num_threads, threading.get_ident
    get_threads()  # this thread takes its number now, because `decoders` changes the number for new threads
    other, caller = ThreadPoolExecutor(1), this_thread()

    def one() -> T | None:
        return next(items, None)

    try:
        if not threaded:
            yield from items
            return
        following = other.submit(context.run, one)
        while (item := following.result()) is not None:
            following = other.submit(context.run, one)
            yield item
    finally:
        # An abandoned generator gets here at the exit, when the modules are gone. Or the garbage collector closes it in
        # a thread that `other` is waiting for.
        other.shutdown(wait=this_thread() == caller)
        set_threads(get_threads())


def run_to_end[T](work: Callable[[], T]) -> T:
    """The result of `work`, which runs to its end even if a deadline interrupts the calling thread."""
    threads, context = torch.get_num_threads(), contextvars.copy_context()

    def job() -> T:
        use_torch_threads(threads)
        return context.run(work)

    return run_all([job], "encoder", MAX_CALLERS)[0]


def decoders() -> ThreadPoolExecutor:
    """Threads that read and decode images, with one torch thread each, because more would slow one another down."""
    return ThreadPoolExecutor(decoder_count(), initializer=use_torch_threads, initargs=(1,))


def decoder_count() -> int:
    """How many images to decode at a time."""
    return min(MAX_DECODERS, usable_cores())
