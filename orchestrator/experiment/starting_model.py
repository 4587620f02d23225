"""The model of an earlier result as version 0 of a new run: the key `start_from` of an experiment.

The model and the split are taken over. Clients begin without private state, groups are found again, and so is what the
server keeps beside the model. Moments that are part of the model go on if the earlier method had them too, and the
store still has them (see `storage.whole_models`).
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from types import MappingProxyType

import torch

from quorate.compute.tensors import Tensors, cloned, omit, prefixed
from quorate.infra.disk.file_status import is_file
from quorate.infra.object_store.blobs import BlobStore
from quorate.infra.plugins import load
from quorate.infra.terminal.formatting import listed
from quorate.learning.inference.adapter_file import Adapter, by_group, of_group
from quorate.learning.linear.folds import left_out_name, next_fold
from quorate.learning.linear.model_tensors import ModelTensors, needs_statistics
from quorate.learning.method import INNER, Method, State
from quorate.orchestrator.experiment.earlier_images import with_recognised
from quorate.orchestrator.storage import _lineage, declined_models, run_folder, snapshots
from quorate.orchestrator.storage.model_lookup import Wanted, find_model
from quorate.orchestrator.storage.whole_models import with_fold_models
from quorate.protection.choice import protection_of
from quorate.schemas.adapter import AdapterFacts
from quorate.schemas.advice import Wording, for_caller
from quorate.schemas.base import Choice
from quorate.schemas.delivery import for_predicting
from quorate.schemas.errors import ConfigError
from quorate.schemas.events import Ancestor
from quorate.schemas.experiment import Experiment, Setting
from quorate.schemas.messages import ALL, VISITORS, Description
from quorate.schemas.method_profile import profile_of
from quorate.schemas.names import reading, unknown_names
from quorate.schemas.scores.class_changes import EarlierClasses
from quorate.schemas.splits import FOLDS, EarlierRun, SplitChanges, SplitRecord, shared_tests_warning

NO_RENAMES: Mapping[str, str] = MappingProxyType({})

HEAD = ("weight", "bias", INNER + "weight", INNER + "bias", "readout.weight", "readout.bias")
"""The tensors of a linear head, which have a row for each class."""


def find(named: str, folder: Path) -> Path:
    """The adapter file of the model with this name. folder: where a relative path starts.

    Raises ConfigError, BlobError.
    """
    try:
        return lasting_file(Wanted(named), folder)
    except ConfigError as e:
        raise type(e)(f"start_from: {e.message}", hint=e.hint) from None


def lasting_file(wanted: Wanted, folder: Path = Path()) -> Path:
    """The absolute path of a model's adapter file. Raises ConfigError, BlobError.

    A version from the store is copied to `runs/`, because its run may delete it at any time. A run that has not ended
    needs a version, or the same experiment would start from another model each time.
    """
    found = find_model(wanted, folder, store_first=True)
    if refused := declined_models.refusal(wanted, found):
        raise refused
    if isinstance(found, Path):
        return found.absolute()
    if not found.has_ended and wanted.version is None and snapshots.split_version(wanted.run)[1] is None:
        hint = f"name a version, such as {found.run}@{found.version}"
        raise ConfigError(f"run {found.run} has not ended", hint=hint)
    return (found.write(run_folder.FOLDER)[0] / run_folder.ADAPTER).absolute()


def read(path: str | Path) -> Adapter:
    """The adapter to start from. Raises ConfigError."""
    found = run_folder.read_run_adapter(Path(path))
    if found.facts.adaptations:
        hint = f"start from the original model, {found.facts.adaptations[0].parent}"
        raise ConfigError(f"start_from: {path} is an adapted model, which belongs to one owner", hint=hint)
    if found.facts.client is not None:
        hint = "start from the shared model, in the folder above `clients`"
        raise ConfigError(f"start_from: {path} is the personal model of {found.facts.client}", hint=hint)
    return found


def classes_of(
    experiment: Experiment, found: tuple[str, ...], renamed: Mapping[str, str] = NO_RENAMES
) -> tuple[str, ...]:
    """The classes of a run: those that it names, or else the earlier model's and then the others in its data.

    renamed: the new names of earlier classes. Raises ConfigError.
    """
    if experiment.model.classes or experiment.start_from is None:
        return experiment.model.classes or found
    earlier = read(experiment.start_from).facts.classes
    gone = set(unknown_names(renamed, found))
    spelled = {reading(name): name for name in (*renamed.values(), *earlier)}
    kept = dict.fromkeys(spelled[reading(renamed[name])] if name in gone else name for name in earlier)
    return (*kept, *unknown_names(found, kept))


def earlier_run(experiment: Experiment, blobs: BlobStore | None = None) -> EarlierRun | None:
    """What workers need to keep the split of the run that an experiment starts from. Raises ConfigError, BlobError.

    blobs: where the models of its folds may be; by default in the store of the settings.
    """
    if experiment.start_from is None:
        return None
    adapter = read(experiment.start_from)
    file = run_folder.find_adapter(Path(experiment.start_from))
    split = None if experiment.sites else split_of(adapter, file)
    split = split and with_recognised(split, folder_of(adapter, file), experiment.data)
    facts = adapter.facts
    classes = () if experiment.sites or (split and split.labels) else facts.classes
    has_folds = experiment.use_all_labels and _has_folds(with_fold_models(adapter, blobs), experiment)
    in_folds = 0 if experiment.sites or split else facts.images_in_folds
    return EarlierRun(
        run=facts.run, seed=facts.seed, split=split, has_folds=has_folds, classes=classes, images_in_folds=in_folds,
        new_sites=_new_sites(experiment.sites, experiment.start_from, facts) if experiment.sites else (),
    )  # fmt: skip


def _new_sites(sites: Sequence[str], path: str | Path, facts: AdapterFacts) -> tuple[str, ...]:
    """The sites that have trained in no run that the model descends from.

    A simulation with none of these sites tells nothing, because it may have had their images.
    """
    ancestors = list(map(Ancestor.model_validate, _lineage.recorded(str(path), facts)))
    trained = [set(filter(ancestor.has_owner, sites)) for ancestor in ancestors]
    is_known = all(own or ancestor.at_sites for own, ancestor in zip(trained, ancestors, strict=True))
    return tuple(sorted(set(sites).difference(*trained))) if is_known else ()


def split_of(adapter: Adapter, file: Path) -> SplitRecord | None:
    """The record in the folder of the adapter's run."""
    return run_folder.read_split(folder) if (folder := folder_of(adapter, file)) else None


def folder_of(adapter: Adapter, file: Path) -> Path | None:
    """The folder of the adapter's run. An export lies elsewhere, but that folder may still be here."""
    if is_file(file.parent / run_folder.REPORT) or snapshots.split_version(file.parent.name)[1] is not None:
        return file.parent
    folder, steps = run_folder.FOLDER / run_folder.present_name(adapter.facts, file), adapter.facts.adaptations
    sha256 = steps[0].file_sha256 if steps else adapter.facts.first_sha256
    for name in (run_folder.ADAPTER, run_folder.BEST):
        with suppress(ConfigError):
            if read(folder / name).facts.first_sha256 == sha256:
                return folder
    return None


def with_model(
    state: State, adapter: Adapter, agreed: Setting, method: Method, renamed: Mapping[str, str] = NO_RENAMES
) -> State:
    """Version 0 of a method, with the adapter's tensors in place of the initial ones.

    agreed: classes, backbone and seed of the new run. Raises ConfigError if the adapter does not fit them.
    """
    if problem := _mismatch(adapter, agreed, method) or _uncertifiable(adapter, agreed.experiment):
        raise ConfigError(f"start_from: the model of run {adapter.facts.run} {problem}")
    if agreed.earlier and agreed.earlier.has_folds and not _has_folds(adapter, agreed.experiment):
        message = f"start_from: the models of the folds of run {adapter.facts.run} were deleted while this run began"
        raise ConfigError(message, hint="start it again under another name")
    if drops_inner_blocks(adapter, agreed.experiment, method):
        adapter = of_group(adapter, VISITORS)
    places = EarlierClasses.among(agreed.classes or (), adapter.facts.classes, renamed).places
    models = _models(state, adapter, agreed, method, places)
    for prefix, without in _left_out(adapter, agreed.experiment):
        model = ModelTensors(_models(state, without, agreed, method, places)[ALL]).learned()
        models[ALL] |= prefixed(prefix, cloned(model))
    return replace(state, tensors=models)


def unchanged_models(state: State, adapter: Adapter, experiment: Experiment) -> dict[str, Tensors]:
    """For each group of version 0 the learned tensors of the earlier model, still with the earlier classes."""

    def learned(of: Adapter, group: str) -> Tensors:
        return cloned(ModelTensors(_model_for(group, by_group(of))).learned())

    models = {group: learned(adapter, group) for group in state.tensors}
    for prefix, without in _left_out(adapter, experiment):
        models[ALL] |= prefixed(prefix, learned(without, ALL))
    return models


def _has_folds(adapter: Adapter, experiment: Experiment) -> bool:
    """Whether both runs cross-validate, and the part of the model that this run takes over has models for its folds."""
    model = ModelTensors(adapter.tensors)
    taken = model if experiment.model.inner_blocks else ModelTensors(model.on_embedding())
    return taken.has_folds and protection_of(experiment).makes_folds


def _left_out(adapter: Adapter, experiment: Experiment) -> Iterator[tuple[str, Adapter]]:
    """The earlier models of the folds, each with its prefix (see LEFT_OUT); none unless both runs cross-validate.

    These are the models that were tested, and those that this run's start from.
    """
    if not _has_folds(adapter, experiment):
        return
    earlier: Method = load("quorate.learning.methods", adapter.facts.method, allowed=(experiment.method.name,))
    for folds in (folds for fold in range(FOLDS) for folds in ((fold,), (fold, next_fold(fold)))):
        tensors = earlier.without(adapter.tensors, folds, tuned=len(folds) == 1)
        yield left_out_name(folds), replace(adapter, tensors=tensors)


def _models(
    state: State, adapter: Adapter, agreed: Setting, method: Method, places: Sequence[int | None]
) -> dict[str, Tensors]:
    """The tensors of each group."""
    earlier, moments = by_group(adapter), tuple(filter(None, method.traits.means))
    models, classes = {}, len(agreed.classes or ())
    for group, initial in state.tensors.items():
        found = {
            name: _with_new_classes(tensor, initial.get(name, tensor), places, classes, is_head=name in HEAD)
            for name, tensor in ModelTensors(_model_for(group, earlier)).learned().items()
        }
        found |= {name: initial[name] for name in initial.keys() - ModelTensors(initial).learned()}
        unneeded = initial.keys() - for_predicting(agreed.experiment.method.name, initial)
        found = {name: initial[name] for name in unneeded} | found
        if method.traits.inner_blocks and not adapter.facts.inner_blocks:  # these add nothing to the model yet
            found |= {name: tensor for name, tensor in initial.items() if needs_statistics(name)}
        if problem := _other_form(initial, found, moments):
            names = f"method {adapter.facts.method.name}) does not fit method {agreed.experiment.method.name}"
            hint = "keep that run's method, adapter and prompts, or leave out start_from" if initial and found else ""
            raise ConfigError(f"start_from: the model of run {adapter.facts.run} ({names}: {problem}", hint=hint)
        models[group] = {name: found.get(name, tensor) for name, tensor in initial.items()}
    return models


def split_warnings(
    changes: SplitChanges | None, site: str | None = None, *, only_scores: bool = False
) -> Iterator[str]:
    """What the user should know about the test images of a run. only_scores: it is meant to leave out seen images."""
    if changes is None:
        return
    where = f" at {site}" if site else ""
    if not changes.is_complete:
        yield (
            f"start_from: Quorate cannot tell which images an earlier run had{where}, because its split is not on "
            "record, or images passed in memory may have been cropped; if it had some of these, the model may have "
            "trained on this run's test images"
        )
    elif changes.new and not site:
        yield (
            f"start_from: the data have changed (new images: {changes.new:,}); earlier images keep "
            "their parts unless both name and content are new; the earlier run's accuracy is of other test images"
        )
    if changes.not_tested and not only_scores:
        yield (
            f"the test{where} leaves out {changes.not_tested:,} of the images, "
            "because a model may learn or has learned from the same images or groups"
        )
    if changes.shared:
        yield shared_tests_warning(changes.shared)
    check = " (to see one, run `quorate check FILE` where the images are)"
    to_see = for_caller(Wording(check, datasets=""))  # the journal stores it
    for count, relation in ((changes.copied, "a copy"), (changes.grouped, "an image of the same group")):
        if count:
            yield (
                f"{count:,} of the test images {'has' if count == 1 else 'have'} {relation} in training, so the "
                f"accuracy will look better than it is{to_see}"
            )


def about_new_images(sites: Iterable[Description]) -> str:
    """Return a note on the images that the sites have got since the earlier run; empty if there are none."""
    new = {site.site: site.split_changes.new for site in sites if site.site and site.split_changes}
    if not (counts := [f"{site} {count:,}" for site, count in new.items() if count]):
        return ""
    return f"start_from: new images at {listed(counts)}; the earlier run's accuracy is of other test images"


def warnings(
    adapter: Adapter, seed: int, method: Method, prompts: Sequence[str] = (), *, trains: bool = True
) -> Iterator[str]:
    """What the user may not expect of a run that starts from this adapter. Its seed makes no difference."""
    if prompts and tuple(prompts) != adapter.facts.prompts:
        yield (
            f"run {adapter.facts.run} had other prompts, so version 0 may differ from its model (leave out "
            "model.prompts to keep them)"
        )
    if method.has_personal_models and trains:
        yield "start_from takes only the shared model, so personal ones start again (more rounds.versions keep them)"


def drops_inner_blocks(adapter: Adapter, experiment: Experiment, method: Method) -> bool:
    """Whether the earlier model takes inner blocks, and version 0 does not."""
    return adapter.facts.inner_blocks and not (method.traits.inner_blocks and experiment.model.inner_blocks)


def lost_inner_blocks(adapter: Adapter, experiment: Experiment, method: Method) -> Iterator[str]:
    """A warning if version 0 is only the earlier run's head for visitors."""
    if drops_inner_blocks(adapter, experiment, method):
        yield (
            f"run {adapter.facts.run} used inner blocks and this run does not, so it starts from the head for "
            f"visitors, which may be weaker (keep model.inner_blocks and method {adapter.facts.method.name})"
        )


def lost_validation(adapter: Adapter, experiment: Experiment) -> Iterator[str]:
    """A warning if the run needs validation images, and follows one that usually has none."""
    spec = experiment.evaluate
    had_test_share = profile_of(adapter.facts.method.name).test_share or adapter.facts.standardised
    if had_test_share and (spec.patience or spec.thresholds or spec.personal):
        yield (
            f"if run {adapter.facts.run} had evaluate.test_share, only new images can validate: without them, "
            "evaluate.patience, thresholds and personal have no effect"
        )


def lost_gate(state: State, adapter: Adapter, method: Method) -> Iterator[str]:
    """A warning if `state`, which is version 0, has a gate on inner blocks that the earlier model lacks."""
    has_blocks = any(ModelTensors(tensors).has_inner_blocks for tensors in state.tensors.values())
    if has_blocks and method.averages_models and not adapter.facts.inner_blocks:
        yield (
            f"run {adapter.facts.run} had no inner blocks, so the owners' gate begins anew, and only the visitors' "
            "goes on (set model.inner_blocks: false to go on with the earlier gate)"
        )


def lost_folds(adapter: Adapter, experiment: Experiment) -> Iterator[str]:
    """A warning if a run follows a cross-validated one, and has a plain split or lacks the models of its folds."""
    is_fair = _has_folds(adapter, experiment) or experiment.evaluate.all_images
    has_models = ModelTensors(adapter.tensors).has_folds
    if (has_models or adapter.facts.images_in_folds) and not is_fair:
        way = "its method and use_all_labels" if has_models else "a store that still has that run and its sums"
        yield (
            f"run {adapter.facts.run} has learned from all its folds, so a fair test of this run needs new images "
            f"(with {way}, the earlier ones can be tested again)"
        )


def _other_inputs(earlier: Choice, backbone: Choice) -> Iterator[str]:
    """Remarks on the keys that give the same weights another fingerprint."""
    for param, key in (("fit", "model.fit"), ("size", "model.backbone.params.size")):
        was, now = (choice.params.get(param) or "unset" for choice in (earlier, backbone))
        if was != now:
            yield f" (its {key} is {was}, and this run's is {now})"


def _mismatch(adapter: Adapter, agreed: Setting, method: Method) -> str:
    """What differs between the runs, as the end of a sentence; empty if the model keeps its meaning."""
    facts, classes = adapter.facts, agreed.classes or ()
    if facts.backbone_fingerprint != agreed.fingerprint:
        here, there = str(agreed.fingerprint)[:12], facts.backbone_fingerprint[:12]
        cause = "".join(_other_inputs(facts.backbone, agreed.experiment.model.backbone))
        return f"belongs to another backbone: {facts.backbone.name} {there}, but this run has {here}{cause}"
    if profile_of(facts.method.name).tunes_tower != agreed.experiment.method_profile.tunes_tower:
        tuning = facts.method.name if profile_of(facts.method.name).tunes_tower else agreed.experiment.method.name
        return f"has method {facts.method.name}, and {tuning} shares no model with other methods; leave out start_from"
    if facts.objective != agreed.experiment.objective:
        return f"has the objective {facts.objective}, but this run has {agreed.experiment.objective}"
    names, earlier = list(map(reading, classes)), list(map(reading, facts.classes))
    if names != earlier and sorted(names) == sorted(earlier):
        return "has its classes in another order; leave out model.classes to take it over"
    if method.traits.seeded and facts.seed != agreed.experiment.seed:
        return f"only means something with its seed, {facts.seed}"
    return ""


def _uncertifiable(adapter: Adapter, experiment: Experiment) -> str:
    """Why no error rate can be promised for a model that starts from this one, as the end of a sentence."""
    if not experiment.evaluate.error_rate or (adapter.facts.doubt and adapter.facts.doubt.error_rate):
        return ""
    return (
        "has no error rate, so the images that would certify one may have chosen that model; "
        "leave out start_from or evaluate.error_rate"
    )


def _model_for(group: str, earlier: dict[str, Tensors]) -> Tensors:
    """The earlier model of a group: its own, else the one for everybody."""
    everybody = earlier.get(VISITORS, earlier.get(ALL, {}))
    return everybody if group == ALL else earlier.get(group, everybody)


def _with_new_classes(
    tensor: torch.Tensor, initial: torch.Tensor, places: Sequence[int | None], classes: int, *, is_head: bool
) -> torch.Tensor:
    """The tensor with each earlier class in its place, if it has an axis of classes. Merged classes get their mean.

    New rows get their initial values plus the mean change of the others. Training may move all logits together, and a
    new class would otherwise win always or never.
    """
    if tensor.dim() != initial.dim():
        return tensor
    shapes = enumerate(zip(tensor.shape, initial.shape, strict=True))
    of_classes = {axis: (old, new) for axis, (old, new) in shapes if old != new or (is_head and axis == 0)}
    extra = {(old - len(places), new - classes) for old, new in of_classes.values()}
    if list(places) == list(range(classes)) or extra not in ({(0, 0)}, {(1, 1)}):
        return tensor
    sources, targets = [], []
    for axis, old in enumerate(tensor.shape):
        ends = [*places, classes][:old] if axis in of_classes else range(old)  # several labels end with a neutral text
        sources.append(torch.tensor([i for i, end in enumerate(ends) if end is not None], dtype=torch.int64))
        targets.append(torch.tensor([end for end in ends if end is not None], dtype=torch.int64))
    kept, known = tensor[torch.meshgrid(*sources, indexing="ij")], torch.meshgrid(*targets, indexing="ij")
    shift = (kept - initial[known]).mean(dim=0) if len(kept) and tensor.shape[1:] == initial.shape[1:] else 0.0
    sums = torch.zeros_like(initial).index_put(known, kept, accumulate=True)
    counts = torch.zeros_like(initial).index_put(known, torch.ones_like(kept), accumulate=True)
    return torch.where(counts > 0, sums / counts, initial + shift)


def _other_form(initial: Tensors, found: Tensors, moments: tuple[str, ...]) -> str:
    """The first difference in names or shapes, apart from moments; empty if there is none."""
    needed = omit(initial, *moments)
    if not needed or not found:
        return "it has no shared model"
    if more := sorted(omit(found, *moments).keys() - initial.keys()):
        return f"{more[0]} is not part of it"
    for name, tensor in sorted(needed.items()):
        if name not in found:
            return f"{name} is missing"
        if found[name].shape != tensor.shape:
            theirs, ours = (" x ".join(map(str, t.shape)) for t in (found[name], tensor))
            return f"{name} is {theirs}, not {ours}"
    return ""
