"""Opens a run, an export or an adapter file as a classifier. Every command and every function that uses one does so."""

from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, ExitStack, contextmanager, suppress
from dataclasses import dataclass, replace
from pathlib import Path
from tempfile import TemporaryDirectory

from quorate.infra import settings
from quorate.infra.disk.file_status import is_dir, is_file
from quorate.infra.plugins import load
from quorate.learning.inference._familiar import FEWEST_IMAGES
from quorate.learning.inference.adapter_file import Adapter, shared_part, with_weights
from quorate.learning.inference.classifier import Classifier, attached, classifier
from quorate.learning.linear.model_tensors import ModelTensors
from quorate.orchestrator.storage import declined_models, run_folder, snapshots
from quorate.orchestrator.storage.journal import read_journal
from quorate.orchestrator.storage.model_lookup import Wanted
from quorate.orchestrator.storage.places import guesses, is_there
from quorate.orchestrator.storage.whole_models import with_fold_models
from quorate.schemas.adapter import AdapterFacts
from quorate.schemas.advice import Command, Flag, advise
from quorate.schemas.background import Background
from quorate.schemas.errors import ConfigError, WeightsUnavailable
from quorate.schemas.from_events._reliability import ReportedDoubt
from quorate.schemas.from_events.evaluations import Evaluations
from quorate.schemas.messages import ALL, VISITORS
from quorate.schemas.method_profile import profile_of
from quorate.schemas.report import Report
from quorate.schemas.scores._doubt import FEWEST_DISTANCES
from quorate.use import backbone_copy
from quorate.use.client_model import adapter_for, has_personal_models
from quorate.use.description import Description, Source, describe, is_declined_export, missing_choice, note_on
from quorate.use.result_lookup import find_result

Check = Callable[[AdapterFacts], None]
"""Raises ConfigError for a model that a command does not take. It is called before the backbone is loaded."""


@dataclass(frozen=True)
class Opened:
    """A model that is ready for use.

    adapter: as it is stored. file: the one that was found; in a run's folder, the report, the journal and the split are
    beside it. wanted: the options that it was opened with. notes_on_choice: which model this is, if that may
    surprise. notes_on_use: what to know about its answers. Each note is a line.
    description: which model this is and its score, if its run has several. The notes have that too.
    notes_on_state: those of the choice that say if its run has failed, has declined, or still lacks sites.
    missing_choice: what the user must name before the model may answer. has_declined: by the report beside it.
    """

    classifier: Classifier
    adapter: Adapter
    file: Path
    wanted: Wanted
    notes_on_choice: tuple[str, ...]
    notes_on_use: tuple[str, ...]
    description: Description | None = None
    notes_on_state: tuple[str, ...] = ()
    missing_choice: ConfigError | None = None
    has_declined: bool = False

    def require_scored(self) -> None:
        """Raise ConfigError if the run was scored with other models or has declined, unless the user has named it."""
        if self.missing_choice:
            raise self.missing_choice

    @property
    def notes(self) -> tuple[str, ...]:
        """All that its user should know."""
        return (*self.notes_on_choice, *self.notes_on_use)

    @property
    def run(self) -> str:
        """The present name of its run."""
        return run_folder.present_name(self.adapter.facts, self.file)

    @property
    def name(self) -> str:
        """Its run and version, and whose model it is."""
        facts = self.adapter.facts
        whose = "adapted" if facts.adaptations else facts.client or facts.group or self.wanted.group
        return f"{self.run}@{facts.version}" + (f" ({whose})" if whose else "")

    def without(self, fold: int) -> Classifier:
        """The model of its cross-validated run that has not learned from this fold. Raises ConfigError."""
        facts, plugins = self.classifier.facts, self.wanted.plugins
        tensors = shared_part(with_fold_models(self.adapter))
        if not ModelTensors(tensors).has_folds:
            message = f"run {self.run} has learned from all its images, and the store lacks the models of its folds"
            raise ConfigError(message, hint="name a folder of other pictures")
        method = load("quorate.learning.methods", facts.method, allowed=plugins)
        shared = Adapter(facts.model_copy(update={"client": None}), method.without(tensors, [fold]))
        return attached(shared, self.classifier.features, plugins)


@contextmanager
def open_model(wanted: Wanted, check: Check | None = None) -> Iterator[Opened]:
    """The model, wherever it is: on this disk, among the results that this site has kept, or in the store.

    The folder of the last two is deleted at the end of the block; the classifier stays usable. Raises ConfigError.
    """
    with TemporaryDirectory(prefix="quorate-") as parent:
        found = find_result(wanted, Path(parent))
        opened = open_file(found.file, wanted, check)
        yield replace(opened, notes_on_choice=(found.note, *opened.notes_on_choice)) if found.note else opened


@contextmanager
def open_other(wanted: Wanted, first: Opened) -> Iterator[Opened]:
    """As `open_model`, for the second model of a comparison.

    Unless an owner or a variant is wanted, it takes that of the first, if it has one and is of another run or version.
    """
    own = first.adapter.facts
    client = own.client or first.wanted.client
    alike = replace(wanted, client=client, group=None if client else first.wanted.group)

    def check(facts: AdapterFacts) -> None:
        if (facts.run, facts.version) == (own.run, own.version):
            raise ConfigError("this is the first model")

    with ExitStack() as stack:
        other = None
        if not (wanted.client or wanted.group) and alike != wanted:
            with suppress(ConfigError):
                other = stack.enter_context(open_model(alike, check))
        yield other or stack.enter_context(open_model(wanted))


def open_file(file: Path, wanted: Wanted, check: Check | None = None) -> Opened:
    """The model in the adapter file that `find_result` has found. Raises ConfigError."""
    adapter = _with_error_rate(adapter_for(file, wanted), wanted.error_rate, file)
    if check:
        check(adapter.facts)
    with site_weights(wanted):
        model = _classifier(adapter, file.parent, wanted)
    facts, source = adapter.facts, Source.of(file, adapter.facts.version, wanted)
    description = describe(adapter, source)
    which = [note_on(adapter, source, description)] if description else []
    on_state = (*_run_notes(adapter, source), *early_notes(facts))
    on_choice = (*on_state, *which, *threshold_notes(facts, wanted))
    on_use = tuple(_notes(model, source))
    if wanted.group == ALL and not facts.group:  # it only confirms the shared model
        wanted = replace(wanted, group=None)
    missing: ConfigError | None = missing_choice(adapter, source, description)
    if not (missing or _is_adapted_to_owner(adapter, wanted)):
        missing = declined_models.refusal(wanted, file)
    has_declined = _has_declined(adapter, source)
    return Opened(model, adapter, file, wanted, on_choice, on_use, description, on_state, missing, has_declined)


def _run_notes(adapter: Adapter, source: Source) -> Iterator[str]:
    report = source.report
    if report and report.status == "failed":
        yield f"run {report.run} has failed: {report.reason}"
    if report and source.wanted.names_version and _has_declined(adapter, source):
        yield f"training made this model clearly worse ({report.decline})"
    if report is None and is_declined_export(adapter.facts, source):
        yield "training made this model clearly worse than its start; the report of its run has the figures"


def _has_declined(adapter: Adapter, source: Source) -> bool:
    return bool(source.report and source.report.decline) and not _is_adapted_to_owner(adapter, source.wanted)


def _is_adapted_to_owner(adapter: Adapter, wanted: Wanted) -> bool:
    """Whether an owner has fitted this model after the training, so that the run's headline is not about it."""
    return bool(adapter.facts.client) and not has_personal_models(adapter.facts.method.name, wanted.plugins)


def site_weights(wanted: Wanted) -> AbstractContextManager[None]:
    """In the block, the folder `weights` beside the wanted site.yaml is the default one, if it exists."""
    has_weights = wanted.site and is_dir(wanted.site.parent / "weights")
    return settings.weights_beside(wanted.site if has_weights else None)


def _classifier(adapter: Adapter, folder: Path, wanted: Wanted) -> Classifier:
    """With the weights of the run, or else with the copy in the export, or in one that has the name of the run."""
    cache, weights = settings.read().cache, wanted.weights or _moved_weights(adapter, folder)
    try:
        return classifier(with_weights(adapter, weights), cache, wanted.plugins)
    except WeightsUnavailable:
        namesake = Path(snapshots.split_version(folder.name)[0])
        on_copy = backbone_copy.on_copy(adapter, folder) or backbone_copy.on_copy(adapter, namesake)
        if wanted.weights or on_copy is None:
            raise
        return classifier(on_copy, cache, wanted.plugins)


def _moved_weights(adapter: Adapter, folder: Path) -> Path | None:
    """Where the project has the backbone's weights now, if they are no longer at the run's path."""
    path = adapter.facts.backbone.params.get("weights")
    if not isinstance(path, str) or is_there(path):
        return None
    found = guesses({"weights": path}, run_folder.project_of(folder))[0]["weights"]
    return None if found == path else Path(found)


def _with_error_rate(adapter: Adapter, error_rate: float | None, file: Path) -> Adapter:
    """The adapter with another error rate, by the journal beside it. None keeps its own. Raises ConfigError."""
    facts, folder = adapter.facts, file.parent
    if error_rate is None or (facts.doubt and facts.doubt.error_rate == error_rate):
        return adapter
    if not 0 < error_rate < 1:
        raise ConfigError(f"the error rate {error_rate:g} is not between 0 and 1", hint="write 0.05 for 5 %")
    if facts.objective == "multi_label":
        hint = advise("leave it out; `{}` shows the sensitivity and specificity of each label", Command("evaluate"))
        raise ConfigError("an error rate needs one class per image, and this model has several labels", hint=hint)
    if facts.doubt is None or facts.doubt.error_rate is None:
        hint = f"train with evaluate.error_rate: {error_rate:g}, and name neither an owner nor visitors"
        raise ConfigError("no images were set aside to certify an error rate of this model", hint=hint)
    if not (is_file(folder / run_folder.REPORT) and (events := read_journal(folder))):
        hint = advise(
            "name the folder of run {}, or export it again with {}",
            run_folder.present_name(facts, file),
            Flag("error-rate"),
        )
        raise ConfigError(f"this copy of the model has only the error rate {facts.doubt.error_rate:g}", hint=hint)
    return adapter.with_facts(doubt=ReportedDoubt(Evaluations(events), facts.version).for_model(error_rate))


def early_notes(facts: AdapterFacts) -> list[str]:
    """Say what a model lacks that was made before all sites were ready."""
    return [str(facts.early)] if facts.early else []


def threshold_notes(facts: AdapterFacts, wanted: Wanted) -> Iterator[str]:
    """Say if a model with several labels has no thresholds, and how to get some."""
    if facts.objective != "multi_label" or facts.thresholds:
        return
    cure = "a run with evaluate.thresholds: auto chooses them for its main model"
    if wanted.group == VISITORS and not facts.group:
        cure = advise("leave out {}, or train with model.inner_blocks: false", Flag("variant"))
    elif facts.client:
        cure = "only a joint model has them, so leave out " + Flag("owner")
    yield f"this model has no thresholds, so a label needs over 50 %, which a rare one seldom reaches; {cure}"


def _notes(model: Classifier, source: Source) -> Iterator[str]:
    facts = model.facts
    wanted = source.wanted
    if facts.adaptations or facts.objective == "captions":
        return
    if facts.images_in_folds:
        refit = "refitted on all labels"
        why = "its score is that of models that each left out the images they were tested on"
        yield Background(f"this model was {refit}; {why}", refit)
    if facts.has_visitors and not facts.visitors_get and wanted.group != VISITORS:
        cure = (
            "train a run with start_from"
            if facts.objective == "multi_label"
            else advise("use {} or {}", Command("adapt"), Flag("variant", "visitors"))
        )
        whose = "for the owners that trained it"
        yield Background(f"this model is {whose}; as a new owner, {cure}", f"meant {whose}")
    if "unfamiliar" not in model._flags.names:
        needs = (
            f"a new logistic run without privacy, on {FEWEST_IMAGES} training images and {FEWEST_DISTANCES} validation "
            "images or patients"
        )
        if facts.objective == "multi_label":
            needs = "one class per image"
        elif wanted.group == VISITORS and not facts.group:
            needs = "the main model; the one for visitors never has it"
        elif _may_get_flag(facts, source.report):
            needs = ""
        elif _has_outline_at_site(model, source):
            needs = (
                f"{FEWEST_DISTANCES} validation or test images or patients at this site; the coordinator counts those "
                "of all sites, so ask it for an export"
            )
        elif facts.client:
            needs = (
                f"{FEWEST_IMAGES} training images and {FEWEST_DISTANCES} validation or test images or patients, in a "
                "site's private run or in a logistic one"
            )
        elif source.started.experiment.get("sites") and source.started.experiment.get("privacy"):
            needs = (
                f"a site's personal model, with {FEWEST_IMAGES} training images and {FEWEST_DISTANCES} validation or "
                "test images or patients; a joint model with noise never has it"
            )
        why = f"that needs {needs}" if needs else "the run goes on, and its final model may have one"
        lack = "no flag for unfamiliar images"
        yield Background(f"this model has {lack} ({why})", lack)
    if facts.doubt and facts.doubt.why_no_promise:
        yield f"this model is unsure of every image: {facts.doubt.why_no_promise}"


def _has_outline_at_site(model: Classifier, source: Source) -> bool:
    """Whether this is a site's copy of a joint model, which lacks only the threshold for the flag."""
    is_joint_copy = source.started.site and not (model.facts.client or source.started.is_private_copy)
    return bool(is_joint_copy) and model._flags.has_outline


def _may_get_flag(facts: AdapterFacts, report: Report | None) -> bool:
    """Whether this is a version of a run that goes on, and whose last evaluation is still to come."""
    is_solver = profile_of(facts.method.name).is_solver
    if is_solver and facts.early:
        return facts.early.run_goes_on
    if not is_solver or facts.doubt or report is None:
        return False
    return report.status == "unfinished" and not report.privacy
