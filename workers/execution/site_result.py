"""Keeps what an evaluation task brings to a site: the model, with the site's own scores and personal models."""

import time
from collections import Counter
from collections.abc import Sequence
from contextlib import suppress
from typing import Any

import structlog

from quorate import __version__
from quorate.compute.device import CPU
from quorate.compute.tensors import Tensors, pack, prefixed
from quorate.data.selection import ACTIVE, RANDOM, TEST
from quorate.data.splitting.owners import Owner, read_images
from quorate.data.splitting.split_gaps import site_test
from quorate.infra.disk.file_status import exists
from quorate.infra.plugins import load
from quorate.infra.queues.bus import delivery_id
from quorate.learning.linear.personal_model import folder_name
from quorate.learning.opening import load_method
from quorate.learning.pipeline import of_method
from quorate.schemas.base import digest
from quorate.schemas.delivery import as_result
from quorate.schemas.errors import BlobError, CodecError, ConfigError, DataError
from quorate.schemas.experiment import Setting
from quorate.schemas.messages import ClientResult, ClientSlot, Header, Split, Task
from quorate.schemas.names import unknown_names
from quorate.schemas.site_records import KeptEvaluation
from quorate.workers.execution.private_state import PrivateFiles
from quorate.workers.execution.resources import MAX_LOGGED, Resources
from quorate.workers.execution.site import Site, shared_domains
from quorate.workers.execution.task_inputs import TaskInputs
from quorate.workers.governance._run_files import split_record
from quorate.workers.governance.kept_results import FACTS, MODEL, PERSONAL, PRIVATE, KeptResults, worth_keeping
from quorate.workers.governance.ledger import Ledger
from quorate.workers.scoring.evaluator import Evaluator

log = structlog.get_logger()


def is_delivery(task: Header, site: Site) -> bool:
    """Whether the task only brings the model of a run that has finished without the site."""
    return task.kind == "evaluate" and task.task_id == delivery_id(task.base, site.name)


def keep_result(task: Task, resources: Resources, results: Sequence[ClientResult]) -> None:
    """Keep the model of a task with its results, if this worker serves a site. Raises StoreError, BlobError."""
    if (site := resources.site) is None:
        return
    owners = resources.owners_in(task)
    _keep(
        task,
        resources,
        site,
        results,
        clients={name: split_of(owner) for name, owner in owners.clients.items()},
        held_out={name: split_of(owner) for name, owner in owners.held_out.items()},
        domains=shared_domains(owners, site.data),  # a model card shows them, and exports are passed on
        test=site_test(owners, resources.read_setting(task.setting).experiment),
    )


def keep_delivered(task: Task, resources: Resources, site: Site) -> None:
    """Keep the model of a finished run, unless the site has it, and warn if it does not fit.

    It opens images only to make the personal models of a private run that the site has taken part in.
    Raises StoreError, BlobError, and ConfigError if the site does not allow the plugins that the model needs.
    """
    setting = resources.read_setting(task.setting)
    load("quorate.learning.methods", setting.experiment.method, allowed=resources.allowed)
    backbone = resources.features(setting.experiment.model.backbone).backbone
    if not _has_model(task, resources, site):
        _keep(task, resources, site, (), clients={site.name: Split()}, held_out={}, domains={})
        if setting.experiment.unit_privacy and exists(split_record(site.data.private, task.run)):
            _evaluate_here(task, resources, site)
    log.info("kept the model of a run that has finished without this site", version=task.base)
    if backbone.fingerprint != setting.fingerprint:
        log.warning("the model needs another backbone than the one here", hint="install the weights of the other sites")
    if unknown := _unknown_classes(setting, site, resources):
        hint = "rename them with `classes` under data.params in site.yaml, or ask for a new run"
        log.warning("the model never predicts some classes of this site", classes=unknown[:MAX_LOGGED], hint=hint)


def _evaluate_here(task: Task, resources: Resources, site: Site) -> None:
    """Make up for the last evaluation, which the site has missed. Its results are only kept."""
    try:
        owners = resources.owners_in(task)
        setting = resources.setting(task.setting)
        own = task.model_copy(update={"clients": tuple(ClientSlot(client=name) for name in owners.clients)})
        method = load_method(setting.experiment, resources.allowed)
        model = resources.model(task.inputs["model"])
        private = PrivateFiles(site.data.private, site.data.keep_days)
        inputs = TaskInputs(own, setting.to(CPU), method, model, resources, private, resources.blobs)
        if method.traits.cached:
            keep_result(own, resources, Evaluator(inputs, on_scores=lambda _: None).evaluate())
    except (ConfigError, DataError) as e:
        log.warning("this site has the joint model, but no personal one", error=str(e))


def _unknown_classes(setting: Setting, site: Site, resources: Resources) -> list[str]:
    with suppress(ConfigError, DataError):  # the model is of use without the site's images
        own = read_images(site.data.data, resources.cache).classes if setting.classes else ()
        return list(unknown_names(own, setting.classes or ()))
    return []


def _keep(task: Task, resources: Resources, site: Site, results: Sequence[ClientResult], **of_owners: Any) -> None:
    model = _model(task, resources)
    setting = resources.read_setting(task.setting)
    is_split = bool(setting.experiment.secure_aggregation) and Ledger(site.data.private).has_split_numbers(task.run)
    kept = KeptEvaluation(
        run=task.run, site=site.name, version=task.base, group=task.group, time=time.time(), code_version=__version__,
        setting=setting, model=_model_id(task, resources), results=tuple(results), split_numbers=is_split,
        level=site.data.policy.level, **of_owners,
    )  # fmt: skip
    own = _of_clients(task, results, PrivateFiles(site.data.private))
    tensors = prefixed(MODEL, model) | worth_keeping(setting.experiment.method.name, own)
    KeptResults(site.data.private).write(kept, pack(tensors, {FACTS: kept.model_dump_json()}))


def keep_early_result(task: Task, resources: Resources, results: Sequence[ClientResult]) -> None:
    """As `keep_result`, unless the site has that model: a task that comes twice must not replace its whole result."""
    if resources.site and not _has_model(task, resources, resources.site):
        keep_result(task, resources, results)


def _model(task: Task, resources: Resources) -> Tensors:
    """What the site keeps of the task's model."""
    experiment = resources.read_setting(task.setting).experiment
    return as_result(experiment.model_dump(mode="json"), resources.model(task.inputs["model"]))


def _model_id(task: Task, resources: Resources) -> str:
    """The digest of that as a blob. So it is the same before and after the run has cleared its store."""
    sent = task.inputs["model"]
    model = _model(task, resources)
    return sent.blob.sha256 if len(model) == len(resources.model(sent)) else digest(pack(model))


def _has_model(task: Task, resources: Resources, site: Site) -> bool:
    wanted = (task.group, _model_id(task, resources))
    with suppress(ConfigError):  # a damaged file is replaced
        kept = KeptResults(site.data.private).read(task.run, task.base)
        return wanted in {(one.group, one.model) for one in kept.values()}
    return False


def split_of(owner: Owner) -> Split:
    """The numbers of an owner's images."""
    parts = owner.parts
    words = owner.images.selection
    selected = Counter(words[i] for part in (parts.train, parts.val, parts.test) for i in part.tolist() if words)
    return Split(
        train=len(parts.train),
        val=len(parts.val),
        test=len(parts.test),
        cross_validated=sum(map(len, parts.whole_folds)),
        unscored=sum(map(len, parts.beside_folds)),
        chosen=selected[ACTIVE],
        drawn=selected[RANDOM] + selected[TEST],
        earlier=selected[""],
    )


def _of_clients(task: Task, results: Sequence[ClientResult], files: PrivateFiles) -> Tensors:
    """Copies of the clients' own tensors, because later tasks and `keep_days` delete their files."""
    tensors: Tensors = {}
    for slot in task.clients:
        with suppress(BlobError, CodecError):  # the evaluation has reported the loss
            tensors |= prefixed(PRIVATE.format(slot.client), of_method(files.read(task.run, slot)))
    for result in results:
        if result.private:
            personal = files.find(task.run, folder_name(result.client, task.base), result.private.sha256)
            tensors |= prefixed(PERSONAL.format(result.client), personal)
    return tensors
