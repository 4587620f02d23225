"""Memory that decoders fill with images, so that no single thread has to copy them all into new pages."""

from threading import Lock

import torch


class ReusedBatch:
    """A batch that several threads fill, one row each. Its memory serves the next batch too, if that fits into it."""

    def __init__(self) -> None:
        self._memory = torch.zeros(0)
        self._size = 0
        self._is_shaped = False
        self._shaping = Lock()

    def begin(self, size: int) -> None:
        """Start a batch of so many images. It overwrites the last one."""
        self._size = size
        self._is_shaped = False

    def put(self, row: int, image: torch.Tensor) -> None:
        """Copy an image (3, H, W) into a row. Raises ValueError if the batch has images of another shape or type."""
        with self._shaping:  # only its first image tells the shape of a plugin's input
            if not self._is_shaped and (len(self._memory) < self._size or not self._fits(image)):
                self._memory = image.new_empty(self._size, *image.shape)
            self._is_shaped = True
        if not self._fits(image):
            found = [f"{one.dtype} {tuple(one.shape)}" for one in (self._memory[0], image)]
            raise ValueError(f"the backbone's `preprocess` must give all images one form, not {' and '.join(found)}")
        self._memory[row].copy_(image)

    def rows(self, filled: list[int]) -> torch.Tensor:
        """The images in these rows, which ascend. They are copied only if a row is left out."""
        return self._memory[: self._size] if len(filled) == self._size else self._memory[filled]

    def _fits(self, image: torch.Tensor) -> bool:
        return (image.shape, image.dtype) == (self._memory.shape[1:], self._memory.dtype)
