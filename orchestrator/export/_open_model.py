"""Opens a run, an export or an adapter file as a classifier. Every command and every function that uses one does so."""

from collections.abc import Collection, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, replace
from pathlib import Path
from tempfile import TemporaryDirectory

from quorate.infra import settings
from quorate.orchestrator.export import _backbone_copy
from quorate.orchestrator.export.client_model import chosen, has_personal_models
from quorate.orchestrator.export.result_lookup import Wanted, find_result
from quorate.orchestrator.storage import run_folder
from quorate.workers.inference.adapter_file import Adapter, _with_error_rate, with_weights
from quorate.workers.inference.classifier import Classifier, classifier
from quorate.workers.models._unavailable import WeightsUnavailable


@dataclass(frozen=True)
class Opened:
    """A model that is ready for use.

    adapter: as it is stored. folder: the one with its file; that of a run also has the report, the journal and the
    split. notes: what its user should know, a line each.
    """

    classifier: Classifier
    adapter: Adapter
    folder: Path
    notes: tuple[str, ...]


@contextmanager
def open_model(
    wanted: Wanted, *, group: str | None = None, weights: Path | None = None, plugins: Collection[str] | None = ()
) -> Iterator[Opened]:
    """The model, wherever it is: on this disk, among the results that this site has kept, or in the store.

    The folder of the last two is deleted at the end of the block; the classifier stays usable. Raises ConfigError.
    """
    with TemporaryDirectory(prefix="quorate-") as parent:
        found = find_result(wanted, Path(parent))
        path = run_folder.find_best(Path(found.run)) if found.best else Path(found.run)
        opened = model_at(
            path,
            wanted.client,
            wanted.site,
            group=group,
            weights=weights,
            plugins=plugins,
            error_rate=wanted.error_rate,
        )
        yield replace(opened, notes=(found.note, *opened.notes)) if found.note else opened


def model_at(
    path: Path, client: str | None, site: Path | None, *, group: str | None, weights: Path | None,
    plugins: Collection[str] | None, error_rate: float | None,
) -> Opened:  # fmt: skip
    """The model in a file or folder on this disk. The arguments are those of `chosen`. Raises ConfigError."""
    adapter = _with_error_rate(chosen(path, group, client, plugins, site), error_rate)
    folder, cache = run_folder.find_adapter(path).parent, settings.read().cache
    try:
        model = classifier(with_weights(adapter, weights), cache, plugins)
    except WeightsUnavailable:
        if weights or (on_copy := _backbone_copy.on_copy(adapter, folder)) is None:
            raise
        model = classifier(on_copy, cache, plugins)
    return Opened(model, adapter, folder, tuple(_notes(model, plugins)))


def _notes(model: Classifier, plugins: Collection[str] | None) -> Iterator[str]:
    facts = model.facts
    if facts.client is None and has_personal_models(facts.method.name, plugins):
        yield f"this is the shared model, but {facts.method.name} trains personal ones: --client takes one"
    if facts.client is None and facts.inner_blocks:
        yield "this model is for the owners that trained it; for images of another site, add --group visitors"
    if "unfamiliar" not in model._flags.names:
        yield "this model has no flag for unfamiliar images: it classifies any image"
    if facts.doubt and facts.doubt.why_no_promise:
        yield f"this model is unsure of every image: {facts.doubt.why_no_promise}"
