"""Downloads weights from the Hugging Face hub, and says in one line why that fails."""

import logging
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from textwrap import shorten

import structlog

from quorate.models import _transformers
from quorate.models._model_files import one_line
from quorate.schemas.advice import Command, advise
from quorate.schemas.errors import ConfigError, WeightsUnavailable

DOWNLOAD_HINT = advise(
    "check the connection, bring a copy that `{}` has made, or use a local file or folder: "
    "model.backbone.params.weights",
    Command("weights"),
)
GATED_HINT = "accept the model's terms on its page of the hub, and sign in with `hf auth login`"

log = structlog.get_logger()


def repository(repo: str, check: _transformers.Check | None = None) -> Path:
    """As `_transformers.download`. Raises ConfigError."""
    from huggingface_hub.errors import GatedRepoError  # noqa: PLC0415

    try:
        with one_line_about_retries(repo, "the Hugging Face hub"):
            return _transformers.download(repo, check)
    except ConfigError:
        raise
    except Exception as e:  # the hub, sockets and proxies raise all kinds of errors
        message = f"cannot download {repo} from the Hugging Face hub: {first_cause(e)}"
        if isinstance(e, GatedRepoError):
            public = f"it has no access to {repo} (its owner must {GATED_HINT})"
            raise WeightsUnavailable(message, hint=GATED_HINT, public=public) from e
        raise WeightsUnavailable.of_download(repo, message, DOWNLOAD_HINT) from e


def first_cause(error: BaseException) -> str:
    """The text of the first error of a chain. The later ones only say that there is no file."""
    while before := error.__cause__ or error.__context__:
        error = before
    return shorten(one_line(error), 240)


@contextmanager
def one_line_about_retries(name: str, where: str) -> Iterator[None]:
    """Replace the hub library's message about each of a dozen attempts with one that says it keeps trying."""
    hub, handler = logging.getLogger("huggingface_hub"), _RetryMessage(name, where)
    before = hub.handlers, hub.propagate
    hub.handlers, hub.propagate = [handler], False
    try:
        yield
    finally:
        hub.handlers, hub.propagate = before


class _RetryMessage(logging.Handler):
    """Logs once that a download is tried again, as an error, because nothing else is shown for a minute."""

    def __init__(self, model: str, where: str) -> None:
        super().__init__()
        self.facts: dict[str, str] | None = {"model": model, "where": where}

    def emit(self, record: logging.LogRecord) -> None:
        if self.facts is not None and "Retry" in record.getMessage():
            log.error("cannot download the weights yet, trying again for about a minute", **self.facts)
            self.facts = None
