"""Decodes and classifies images on two threads, so that the server answers other requests meanwhile.

One thread decodes, so memory holds one image of full size at most. The other runs the model, on all images that are
waiting for it. An unreadable image is therefore refused without waiting for the model.

On one machine, an image gets exactly the probabilities that `quorate predict` gives for that file alone, whatever else
the server does. The last digits can differ if `predict` gets several files, or uses a cached feature on a GPU.
"""

import asyncio
import io
import traceback
from collections.abc import Callable, Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from functools import cached_property
from queue import SimpleQueue
from typing import TypeVar

import structlog
import torch
from PIL import Image
from starlette.exceptions import HTTPException

from quorate.learning.inference._from_bytes import answers_to_pixels, pixels_of
from quorate.learning.inference.classifier import Answer, Classifier, Unreadable
from quorate.learning.inference.heat_maps import Mapper
from quorate.reports.html.map_pictures import pictures_of
from quorate.schemas.errors import ConfigError

T = TypeVar("T")

log = structlog.get_logger()


class Predictor:
    """A model that has answered once, so its weights are loaded. flags: the names of those that it has.

    description: which model it is, if its run has several.
    """

    def __init__(self, model: Classifier, description: str = "") -> None:
        self.model, self.description = model, description
        first = _first_answer(model)
        _first_answer(model, copies=2)  # a batch may have layers of its own, for which no request should wait
        self.flags = tuple(flag for flag in ("unfamiliar", "unsure") if getattr(first, flag) is not None)
        self._batch = model.features.backbone.image_batch * torch.get_num_threads()
        self._waiting: SimpleQueue[tuple[torch.Tensor, Future[Answer | Unreadable]]] = SimpleQueue()
        self._decoder, self._classifier = ThreadPoolExecutor(1, "decoder"), ThreadPoolExecutor(1, "classifier")
        self._works = True
        self._test: Future[None] | None = None

    def check_ready(self) -> None:
        """Raises HTTPException if the model has failed on a grey image too. It is then tried again, for the next call.

        After most errors of CUDA, all later calls of the process fail. Others pass, such as a lack of memory.
        """
        if self._works:
            return
        if self._test is None or self._test.done():
            self._test = self._classifier.submit(self._test_model)
        raise HTTPException(503, "the model fails on a grey test image: see the log, and restart the server")

    async def answers(self, files: Sequence[bytes]) -> list[Answer]:
        """An answer for the bytes of each image file. Raises HTTPException if one cannot be read."""
        decoded = [await asyncio.wrap_future(self._decoder.submit(pixels_of, self.model, data)) for data in files]
        futures = [Future[Answer | Unreadable]() for _ in files]
        for job in zip(_readable(decoded), futures, strict=True):
            self._waiting.put(job)
        self._classifier.submit(self._classify_waiting)
        return _readable(await asyncio.gather(*map(asyncio.wrap_future, futures)))

    async def map_pictures(self, data: bytes, name: str) -> tuple[str, str]:
        """The pictures of an image file's heat map for a class. Raises HTTPException."""
        (pixels,) = _readable([await asyncio.wrap_future(self._decoder.submit(pixels_of, self.model, data))])
        try:
            return await asyncio.wrap_future(self._classifier.submit(lambda: pictures_of(self._mapper(pixels, name))))
        except ConfigError as e:
            raise HTTPException(400, str(e)) from None

    @cached_property
    def _mapper(self) -> Mapper:
        return Mapper(self.model)

    async def unpacked(self, unpack: Callable[[], T]) -> T:
        """The result of a function that parses a body, computed on the decoding thread. Raises HTTPException."""
        result = await asyncio.wrap_future(self._decoder.submit(_or_reason, unpack))
        if isinstance(result, Unreadable):
            raise HTTPException(400, result.why)
        return result

    def close(self) -> None:
        """Stop the threads."""
        self._decoder.shutdown(cancel_futures=True)
        self._classifier.shutdown(cancel_futures=True)

    def _classify_waiting(self) -> None:
        while count := min(self._waiting.qsize(), self._batch):
            jobs = [self._waiting.get() for _ in range(count)]
            if jobs := [(pixels, future) for pixels, future in jobs if future.set_running_or_notify_cancel()]:
                self._classify(jobs)

    def _classify(self, jobs: Sequence[tuple[torch.Tensor, Future[Answer | Unreadable]]]) -> None:
        try:
            answers = answers_to_pixels(self.model, [pixels for pixels, _ in jobs])
        except Exception as e:  # each request fails with it, and the server goes on
            traceback.clear_frames(e.__traceback__)  # their tensors may fill the GPU
            self._test_model()
            for _, future in jobs:
                future.set_exception(e)
            return
        if not self._works or any(isinstance(answer, Unreadable) for answer in answers):
            self._test_model()
        for (_, future), answer in zip(jobs, answers, strict=True):
            future.set_result(answer)

    def _test_model(self) -> None:
        """Find out whether a failure was the model's or the image's."""
        try:
            _first_answer(self.model)
        except Exception as e:
            if self._works:
                log.error("the server is not ready, because the model fails on a grey image", error=repr(e))
            self._works = False
        else:
            self._works = True


def _or_reason[T](unpack: Callable[[], T]) -> T | Unreadable:
    """Return the reason in place of raising it: a future with an exception would keep the upload in a cycle."""
    try:
        return unpack()
    except ValueError as e:
        return Unreadable(str(e))


def _readable[T](results: Sequence[T | Unreadable]) -> list[T]:
    for number, result in enumerate(results, start=1):
        if isinstance(result, Unreadable):
            which = "the image" if len(results) == 1 else f"image {number}"
            raise HTTPException(400, f"cannot read {which}: {result.why}")
    return [result for result in results if not isinstance(result, Unreadable)]


def _first_answer(model: Classifier, copies: int = 1) -> Answer:
    """The answer for a grey image. Raises ConfigError."""
    file = io.BytesIO()
    Image.new("RGB", (64, 64), "grey").save(file, "PNG")
    pixels = pixels_of(model, file.getvalue())
    answer = pixels if isinstance(pixels, Unreadable) else answers_to_pixels(model, [pixels] * copies)[0]
    if isinstance(answer, Unreadable):
        raise ConfigError(f"the model cannot classify a grey test image: {answer.why}")
    return answer
