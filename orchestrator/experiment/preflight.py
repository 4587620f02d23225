"""Preflight checks: what can be known of data, backbone and classes before a run whose work this process does.

Uses the workers' own code, so it refuses nothing that a worker would accept.
"""

from collections.abc import Iterator
from itertools import chain
from math import ceil
from pathlib import Path

from rich.console import Console

from quorate.data.encoding.features import Features
from quorate.data.image_list_cache import ImageListCache
from quorate.data.images import UNREADABLE_HINT, Images
from quorate.data.public_images import public_warnings, read_public, require_enough
from quorate.data.reading.group_rules import patients_apart
from quorate.data.reading.unsure import foreign_paths
from quorate.data.splitting import owners as data_owners
from quorate.data.splitting.central_images import without_owned_tests
from quorate.data.splitting.label_records import changed_labels, relabelled_since
from quorate.data.splitting.owners import Owners
from quorate.data.splitting.run_split import Splitter, ignoring_copies
from quorate.data.splitting.split_records import require_known
from quorate.infra.disk.file_status import exists
from quorate.infra.object_store.blobs import BlobStore
from quorate.infra.plugins import path_fields, plugin_class
from quorate.infra.queues.bus import LONGEST_S
from quorate.infra.settings import Settings
from quorate.infra.terminal.formatting import counted
from quorate.infra.terminal.status_line import LOADING_S, Status
from quorate.learning import training_device
from quorate.learning.caption_texts import caption_warnings
from quorate.learning.class_texts import ClassCheck, check_classes
from quorate.learning.privacy.units import check_units
from quorate.learning.setting import agree
from quorate.models._base import Backbone
from quorate.orchestrator.experiment import capacity, loader, starting_model
from quorate.orchestrator.experiment.plan import Plan, load_plugin
from quorate.orchestrator.storage.places import moved_setting
from quorate.protection.choice import protection_of
from quorate.schemas.advice import Command, Flag, advise
from quorate.schemas.base import canonical
from quorate.schemas.errors import ConfigError, DataError
from quorate.schemas.experiment import Experiment, Setting, with_values
from quorate.schemas.from_events.protection import why_all_wait
from quorate.schemas.migrations.readings import as_read
from quorate.schemas.names import unknown_names
from quorate.schemas.objective import FEWEST_CLASSES
from quorate.schemas.run_records import Commit
from quorate.schemas.splits import SplitRecord
from quorate.workers.execution.run_data import RunData

POOL_NEEDED = "sites do not distil: the coordinator's pool must be able to read the public images"


def checked_plan(experiment: Experiment, environment: Settings) -> Plan:
    """The plan of an experiment that the bus of this environment can carry out. Raises PluginError, ConfigError."""
    plan = loader.plan(experiment)
    try:
        canonical(experiment)
    except UnicodeEncodeError as e:
        name = e.object[max(0, e.start - 40) : e.end].rpartition('"')[2]
        raise ConfigError(f"the name of a file or folder is not valid text: {name!r}", hint="rename it") from None
    if not environment.bus.startswith("local:"):
        for name, seconds in (("start_s", experiment.start_s), ("rounds.deadline_s", experiment.rounds.deadline_s)):
            if seconds > LONGEST_S:
                message = f"{name} is {seconds:g} s, longer than a broker waits for a task"
                raise ConfigError(message, hint=f"use {LONGEST_S:g} or less")
    elif experiment.data is not None:  # this process trains
        training_device.check(experiment)
    return plan


def needs_all_sites(plan: Plan) -> bool:
    """Whether only the clients of version 1 can ever train, and every later version needs them all."""
    return plan.straggler_policy.has_same_members


def floor_warnings(plan: Plan) -> Iterator[str]:
    """A warning if the run cannot go on while one site is away, unless `about_slow_sites` says why."""
    sites, floor = plan.experiment.sites or (), plan.experiment.rounds.floor
    needs_all = 1 < len(sites) <= floor
    if doomed := doomed_warnings(plan):
        yield from doomed
    elif needs_all and plan.versions and not (needs_all_sites(plan) or why_all_wait(plan.experiment.model_dump())):
        cure = plan.protection.phrases.floor_cure
        yield (
            f"rounds.floor is {floor} and there are {len(sites)} sites: if each is one owner, the run pauses while one "
            f"is away and stops if one refuses ({cure})"
        )


def doomed_warnings(plan: Plan) -> list[str]:
    """A warning if there are too few sites for any version. Only they can tell whether they have several owners."""
    if plan.versions and 0 < (sites := len(plan.experiment.sites or ())) < plan.least:
        return [f"unless a site has several owners, the run will be refused: {too_few_owners(plan, sites)}"]
    return []


def too_few_owners(plan: Plan, owners: int) -> ConfigError:
    """Return the error for a run that has fewer owners than `plan.least`, and so can never make a version."""
    experiment, few = plan.experiment, f"only {counted(owners, 'owner')} can train"
    if "floor" in experiment.protected_counts:
        return ConfigError(f"rounds.floor is {plan.least}, but {few}", hint="add a site, or lower rounds.floor")
    message = f"aggregator {experiment.aggregator.name} needs {plan.least} updates, but {few}"
    return ConfigError(message, hint="add a site, or use another aggregator")


def check_extension(known: Experiment, plan: Plan, run: str, version: int) -> None:
    """Raise ConfigError if a run that has this version cannot take the new sites of a plan."""
    experiment = plan.experiment
    new = ", ".join(site for site in experiment.sites or () if site not in (known.sites or ()))
    if new and version and needs_all_sites(plan):
        raise ConfigError(
            f"{new} cannot join run {run}: with masks, {experiment.method.name} takes no site after version 1",
            hint=advise(
                "a new run with another {} and start_from can take {}, but comparing both runs then reveals much "
                "about the added images, such as their mean feature, so tell their owners first",
                Flag("name"),
                new,
            ),
        )
    for key in known.protected_counts:
        if (was := getattr(known.rounds, key)) != getattr(experiment.rounds, key):
            raise ConfigError(f"the protection of run {run} rests on rounds.{key}", hint=f"keep it at {was}")


def check_locally(plan: Plan, environment: Settings, console: Console, *, begun: bool) -> list[str]:
    """Check that this machine can do the work, and show on the console what takes long. Returns warnings.

    begun: the run has a version already, so its classes are agreed on, and it is not refused for its size.
    Raises ConfigError, DataError, PluginError.
    """
    with Status(console, "reading the data"):
        owners = usable_owners(plan.experiment, environment, is_new=not begun)
        public = () if begun else public_images(plan, environment)
    with Status(console, "loading the backbone", LOADING_S):
        # The plan's backbone would keep its weights in memory, beside those of the worker.
        backbone = load_plugin("backbone", plan.experiment.model.backbone, Backbone)
        if begun:
            checked_features(backbone, environment)
            return []
        if refused := judge_classes(plan, owners.classes, Features(backbone, environment.cache)).refused:
            raise refused
        of_captions = judge_captions(owners, backbone)
        fit = capacity.of_simulation(plan, owners, environment)
    if fit.problems:
        raise fit.problems[0]
    owned = chain.from_iterable(owner.images.paths for owner in (owners.clients | owners.held_out).values())
    return [*of_captions, *fit.warnings, *(public_warnings(public, owned) if public else ())]


def public_images(plan: Plan, environment: Settings) -> tuple[Path, ...]:
    """The public images; none if the method needs none. Raises DataError if it cannot use them, and PluginError."""
    if not (plan.experiment.public and plan.method.traits.needs_public and plan.versions):
        return ()
    paths = read_public(plan.experiment.public, environment.cache)
    require_enough(len(paths), plan.experiment.method.name)
    return paths


def pool_warnings(plan: Plan, environment: Settings) -> Iterator[str]:
    """A warning if the public images cannot be used here. The pool, which reads them, may be on another machine."""
    try:
        public_images(plan, environment)
    except (ConfigError, DataError) as e:
        yield f"on this machine, {e}"


def check_same_split(experiment: Experiment, last: Commit, blobs: BlobStore, environment: Settings) -> None:
    """Raises DataError if a run would go on with other images, and ConfigError if it would split them anew."""
    setting = moved_setting(Setting.model_validate_json(blobs.get(last.setting)), experiment)
    if setting.split and (data := experiment.data):
        require_known(data_owners.read_images(as_read(data, experiment), environment.cache), setting.split, data)
    if setting.split or RunData(setting, last.run, environment.cache, None).list_id():
        return
    now = {name: len(own.parts.train) for name, own in read_owners(experiment, environment).clients.items()}
    if now != {name: split.train for found in last.descriptions for name, split in found.clients.items()}:
        raise ConfigError(
            f"the data have changed since run {last.run} began, and its split is not on record, so it would be tested "
            "on images that it has trained on",
            hint="restore the data, or start a new run",
        )


def check_moved_data(experiment: Experiment, last: Commit, blobs: BlobStore, environment: Settings) -> None:
    """Raise DataError unless the experiment's data, at another place, have all images of the run with their labels."""
    setting = Setting.model_validate_json(blobs.get(last.setting))
    moved, cache = with_values(setting, {"experiment.data": experiment.data}), environment.cache

    def check(images: Images, owners: Owners) -> None:
        _check_owners(setting.split, last, owners)
        if images.objective == "captions":  # the record lacks them, so only this machine's list can tell
            before = ImageListCache(cache / "listings").load(RunData(setting, last.run, cache, None).key)
            if before and (count := changed_labels(before, images)):
                raise DataError(f"the captions of {counted(count, 'image')} have changed")

    RunData(moved, last.run, cache, None).list_again(check)


def _check_owners(record: SplitRecord | None, last: Commit, owners: Owners) -> None:
    """Without one of the images, a partition would deal out all others anew."""
    before = {name: split.images for d in last.descriptions for name, split in (d.clients | d.held_out).items()}
    everyone = owners.clients | owners.held_out
    now = {name: len(owner.images) for name, owner in everyone.items()}
    if lacking := sum(max(0, count - now.get(name, 0)) for name, count in before.items()):
        raise DataError(f"its owners lack {lacking:,} of their {sum(before.values()):,} images")
    if record is None and now != before:
        raise DataError("there are more images, and its split is not on record")
    if record and (count := sum(relabelled_since(record, owner.images) for owner in everyone.values())):
        raise DataError(f"the labels of {counted(count, 'image')} have changed")


def usable_owners(experiment: Experiment, environment: Settings, *, is_new: bool = False) -> Owners:
    """Who owns which images, if the run can work with them here. Raises ConfigError, DataError.

    is_new: the run has not begun, so it must not take the patients of other images.
    """
    if experiment.data is None:
        raise ConfigError("this experiment needs the workers of its sites", hint="set QUORATE_BUS to a Redis URL")
    for problem in missing_files(experiment):
        raise problem
    images, owners = read_data(experiment, environment)
    for error in foreign_paths(images.findings) if is_new else ():
        raise error
    for problem in data_problems(experiment, owners):
        raise problem
    return owners


def missing_files(experiment: Experiment) -> Iterator[ConfigError]:
    """An error for each file that the backbone names and that does not exist."""
    backbone = experiment.model.backbone
    for name in path_fields(plugin_class("quorate.models", backbone.name)):
        path = backbone.params.get(name)
        if path and not exists(Path(str(path))):
            yield ConfigError(f"{backbone.name}.{name}: there is no {path}")


def read_owners(experiment: Experiment, environment: Settings) -> Owners:
    """Who owns which images. Raises ConfigError, DataError."""
    return read_data(experiment, environment)[1]


def read_data(experiment: Experiment, environment: Settings) -> tuple[Images, Owners]:
    """All images, and who owns which in a first run. Raises ConfigError, DataError."""
    if experiment.data is None:
        sites = ", ".join(experiment.sites or ())
        raise ConfigError(f"the data are at {sites} and can only be checked there", hint=Command("check", "site.yaml"))
    splitter = Splitter.of(experiment, experiment.data)
    with patients_apart(splitter.independent):
        images = data_owners.read_images(as_read(experiment.data, experiment), environment.cache)
    images = (
        ignoring_copies(images) if "split" in experiment.legacy else splitter.with_copies(images, environment.cache)
    )
    owners = without_owned_tests(splitter.first_owners(images), images, environment.cache)
    owners.check_objective(experiment.objective)
    check_units(experiment, owners)
    return images, owners


def checked_features(backbone: Backbone, environment: Settings) -> Features:
    """The features of a backbone, after a check of its weights; those of a tag are downloaded. Raises ConfigError."""
    backbone.check_weights()
    return Features(backbone, environment.cache)


def backbone_fingerprint(experiment: Experiment, environment: Settings) -> str:
    """The fingerprint of an experiment's backbone, after that check. Raises PluginError, ConfigError."""
    backbone = load_plugin("backbone", experiment.model.backbone, Backbone)
    return checked_features(backbone, environment).backbone.fingerprint


def unreadable_hint(experiment: Experiment) -> str:
    """What to do about an image that cannot be read; empty if the data set cannot leave it out."""
    if experiment.data is None:
        return ""
    dataset = plugin_class("quorate.data.datasets", experiment.data.name)
    return UNREADABLE_HINT if "on_unreadable" in dataset.Params.model_fields else ""


def judge_classes(plan: Plan, classes: tuple[str, ...], features: Features) -> ClassCheck:
    """Whether the backbone can tell the classes apart. Raises PluginError, ConfigError.

    A method that works inside a tower also makes its version 0, which is dropped: only that shows whether it can. So
    does a run that starts from an earlier model.
    """
    experiment = plan.experiment
    class_names = starting_model.classes_of(experiment, classes)
    if not experiment.model.classes and len(classes) >= FEWEST_CLASSES[experiment.objective]:
        lacking = set(unknown_names(class_names, classes))  # `oak_tree` may have become `oak tree`
        class_names = tuple(name for name in class_names if name not in lacking)
    agreed = Setting(experiment=experiment, classes=class_names, fingerprint=features.backbone.fingerprint)
    setting = agree(agreed, features)
    if plan.method.learns_words or not plan.method.traits.cached or plan.method.traits.mixed or experiment.start_from:
        state = plan.method.init(setting)
        if experiment.start_from:
            starting_model.with_model(state, starting_model.read(experiment.start_from), agreed, plan.method)
    return check_classes(setting, plan.method, features.backbone)


def judge_captions(owners: Owners, backbone: Backbone) -> list[str]:
    """A warning if the backbone cannot tell the captions apart. Raises PluginError, ConfigError."""
    if owners.objective != "captions":
        return []
    captions = (text for owner in owners.clients.values() for own in owner.images.texts for text in own)
    return list(caption_warnings(captions, backbone))


def data_problems(experiment: Experiment, owners: Owners) -> Iterator[ConfigError]:
    """An error for each thing that the run could never do with these images."""
    spec, listed = experiment.rounds, experiment.model.classes
    count = sum(len(owner.parts.train) > 0 for owner in owners.clients.values())
    unlisted = unknown_names(owners.classes, listed or owners.classes)
    if unlisted:
        yield ConfigError(
            f"model.classes lacks {unlisted[0]!r}, a class of the data", hint="classes: null takes them all"
        )
    if len(listed or owners.classes) == 1 < FEWEST_CLASSES[experiment.objective] and not experiment.start_from:
        yield ConfigError(f"the data have a single class, {owners.classes[0]!r}: a classifier needs at least two")
    if experiment.evaluate.patience and not any(len(owner.parts.val) for owner in owners.clients.values()):
        yield ConfigError("evaluate.patience needs validation images, but no owner has any", hint="leave it out")
    needs_quorum = spec.refill == "at_arrival" or protection_of(experiment).limits.needs_quorum
    if spec.floor > count:
        yield _too_few_clients(experiment, owners, count, "floor", spec.floor)
    elif needs_quorum and spec.quorum > count:
        yield _too_few_clients(experiment, owners, count, "quorum", spec.quorum)


def _too_few_clients(experiment: Experiment, owners: Owners, count: int, number: str, needed: int) -> ConfigError:
    """The error. If one client owns all images, the hint is a partition, which was probably forgotten."""
    domains = {domain for owner in owners.clients.values() for domain in owner.domains}
    data, hint = experiment.data, f"lower rounds.{number}"
    if data is not None and data.partition is None and set(owners.clients) == {"client-0"}:
        each = ceil(needed / len(domains))
        more = f", params: {{clients_per_domain: {each}}}" if each > 1 else ""
        hint = f"data.partition: {{name: by_domain{more}}} makes {each * len(domains)} owners of them; or {hint}"
    clients = "one owner has all images" if count == 1 else f"only {count} owners have images to train on"
    return ConfigError(f"rounds.{number} is {needed}, but {clients}", hint=hint)
