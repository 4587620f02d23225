"""Gives the memory of a GPU back while its worker has no task. Torch would keep all that it has ever used."""

import gc
import threading
from collections.abc import Callable
from contextlib import suppress

import torch

BATCHES_S = 2.0
"""Seconds after which the memory of batches goes back. Tasks that follow one another sooner use it again."""

WEIGHTS_S = 600.0
"""Further seconds after which the weights go too. Loading them takes too long to repeat it in each round."""


class IdleGpu:
    """One pause between two tasks, from now until `end`. unload: drops all references to the weights.

    is_busy: whether the worker still uses the GPU without a task. The pause begins after that.
    """

    def __init__(self, device: torch.device, unload: Callable[[], None], is_busy: Callable[[], bool] = bool) -> None:
        self._device, self._unload, self._is_busy, self._ended = device, unload, is_busy, threading.Event()
        self._thread = threading.Thread(target=self._release, name="idle gpu", daemon=True)
        self._thread.start()

    def end(self) -> None:
        """Release nothing more. It waits for a step that has begun, so that no task loses its weights."""
        self._ended.set()
        self._thread.join()

    def _release(self) -> None:
        while self._is_busy() and not self._ended.is_set():
            self._ended.wait(BATCHES_S)
        if not self._ended.wait(BATCHES_S):
            self._empty_cache()
        if not self._ended.wait(WEIGHTS_S):
            self._unload()
            self._empty_cache()

    def _empty_cache(self) -> None:
        gc.collect()  # the parts of a model may refer to one another
        with suppress(RuntimeError):  # the next task finds out what is wrong with the card
            (torch.mps if self._device.type == "mps" else torch.cuda).empty_cache()
