"""What the page may know of a session, and the changes that it may ask for.

An answer is the number of a class, or SKIP; an open image has None. Nothing here holds a guess of the model, or tells
a random image from a chosen one.
"""

import os
import threading
from typing import Any

from quorate.infra.terminal.formatting import one_line, path_text, plain
from quorate.infra.terminal.host_commands import spelled
from quorate.schemas.errors import DataError, QuorateError
from quorate.use.labelling.learner import fewest_candidates
from quorate.use.labelling.next_step import NextStep
from quorate.use.labelling.pictures import Picture, picture_of
from quorate.use.labelling.session import Session

SKIP = -1

Document = dict[str, Any]


class PageState:
    """Each change names its image and what the page knew, so a stale tab or a repeated request does no harm.

    step: what to do after labelling. The methods may block, and all threads may call them.
    """

    def __init__(self, session: Session, step: NextStep) -> None:
        self.session = session
        self._advice = plain(spelled(step.text))
        self._commands = [plain(spelled(command)) for command in step.commands]
        self._lock = threading.Lock()
        self._images: tuple[int, ...] = ()
        self._offered: set[int] = set()
        self._is_done = False
        self._problem = ""

    def picture(self, image: int) -> Picture | None:
        """Return the picture of an image that has been in a batch of the page; None for any other. Raises DataError."""
        if image not in self._offered:
            return None
        path = self.session.path(image)
        self.session.look(image)
        transform = getattr(self.session.backbone, "transform", None)  # a plugin need not inherit from Backbone
        picture = picture_of(path, transform)
        if not self.session.look(image):
            raise DataError(f"{path} has changed during this sitting", hint="start again to see it")
        return picture

    def current(self) -> Document:
        """Return the state, with the next batch if the last one is answered."""
        try:
            batch = self.session.batch(timeout_s=0)
            self._problem = ""
        except QuorateError as e:
            batch = None
            self._problem = one_line(spelled(e))
        self._images = batch.images if batch else ()
        self._offered.update(self._images)
        self._is_done = batch is not None and not batch.images
        return self._document()

    def answer(self, image: int, answer: int, before: int | None) -> Document:
        """Save an answer, and return the state without waiting for the next batch. Raises QuorateError."""
        with self._lock:
            if image in self._offered and self._answer_of(image) == answer:
                return self._document()
            if image not in self._images or self._answer_of(image) != before:
                return self._document("That answer was not saved, because another tab had changed the batch.")
            self.session.answer(image, None if answer == SKIP else self.session.classes[answer])
            return self._document()

    def undo(self, image: int) -> Document:
        """Take back the last answer if it is that of this image, and return the state. Raises QuorateError."""
        with self._lock:
            if self.session.progress().last != image:
                return self._document("Nothing was undone, because the last answer had changed meanwhile.")
            self.session.undo()
            return self.current()

    def _answer_of(self, image: int) -> int | None:
        entry = self.session.entry(image)
        if not any(entry):
            return None
        classes = self.session.classes
        return classes.index(entry.label) if entry.label in classes else SKIP

    def _document(self, refusal: str = "") -> Document:
        session = self.session
        progress = session.progress()
        state = {
            "folder": path_text(session.folder.name),
            "table": path_text(session.table),
            "advice": self._advice,
            "commands": self._commands,
            "isTest": bool(session.test),
            "testing": _text(progress.testing),
            "classes": [plain(name) for name in session.classes],
            "batch": [self._image(image) for image in self._images],
            "isDone": self._is_done,
            "undo": progress.last,
            "counts": [progress.counts[name] for name in session.classes],
            "labelled": progress.labelled,
            "skipped": progress.skipped,
            "random": progress.random,
            "skippedRandom": progress.random_skipped,
            "accuracy": progress.accuracy.model_dump() if progress.accuracy else None,
            "isScoring": progress.is_scoring,
            "images": progress.images,
            "needed": min(fewest_candidates(session.size), progress.images),
            "encoded": progress.encoded,
            "isEncoding": progress.is_encoding,
            "problem": self._problem,
            "warnings": [_text(warning) for warning in progress.warnings],
        }
        return {"state": state, "refusal": refusal}

    def _image(self, image: int) -> Document:
        name = os.path.relpath(self.session.path(image), self.session.folder)
        return {"id": image, "name": path_text(name), "answer": self._answer_of(image)}


def _text(warning: str) -> str:
    return one_line(spelled(warning))
