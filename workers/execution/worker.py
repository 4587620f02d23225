"""Executes tasks, one at a time: reads the inputs, does the work, uploads the outputs, reports to the run's stream.

A worker has no storage credentials: it reads and writes every blob by grant. A result depends neither on the worker,
nor on its earlier tasks, nor on the attempt.
"""

import contextlib
import socket
import time
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from pathlib import Path

import structlog
import torch
from pydantic import ValidationError

from quorate.compute import device
from quorate.compute.tensors import Tensors, on_device, pack, size
from quorate.data.encoding.encoding_progress import reporting_to
from quorate.data.splitting.owners import Owner
from quorate.infra import activity, logs
from quorate.infra.plugins import load
from quorate.infra.queues.early_scores import early_manifest, send_early
from quorate.infra.queues.hang_watch import pulse
from quorate.infra.state_store.state import StateStore
from quorate.infra.state_store.stream import Author, StreamWriter
from quorate.learning import training_device
from quorate.learning.black_box_queries import queries_announced_to
from quorate.learning.class_texts import check_classes
from quorate.learning.method import Merged, Method, State
from quorate.learning.opening import load_method
from quorate.learning.pipeline import Codec, expected_size, write_state
from quorate.learning.setting import Setting
from quorate.learning.training import one_thread
from quorate.schemas.advice import Command, Flag, advise
from quorate.schemas.base import canonical
from quorate.schemas.disclosure import ENCODED
from quorate.schemas.errors import (
    ApprovalPending,
    BlobError,
    ConfigError,
    ConnectionTooSlow,
    DataError,
    LedgerError,
    PluginCrashed,
    StoreError,
    WorkerFault,
)
from quorate.schemas.experiment import Experiment
from quorate.schemas.messages import (
    STARTING,
    Address,
    BlobRef,
    ClientResult,
    ClientSlot,
    Description,
    Manifest,
    Task,
    TaskFailure,
    TaskReference,
    read_message,
    to_loop,
)
from quorate.schemas.protocol import WIRE, mismatch
from quorate.schemas.validation_errors import error_text
from quorate.schemas.withdrawals import Withdrawn, mark_id
from quorate.workers.execution.blob_client import BlobClient, FutureUpload
from quorate.workers.execution.cache_filler import CacheFiller, encode_before_joining, slow_needs, within_deadline
from quorate.workers.execution.client_tasks import ClientTask
from quorate.workers.execution.description import describe, with_trial_seeds
from quorate.workers.execution.failures import machine_fault, plugin_crash, redact_urls, task_failure
from quorate.workers.execution.freed_memory import returning_freed_memory
from quorate.workers.execution.gpu_watch import GpuWatch
from quorate.workers.execution.head_start import HeadStart
from quorate.workers.execution.heartbeat import StallDetector, beating, report
from quorate.workers.execution.needed_features import needs_of
from quorate.workers.execution.private_state import PrivateBlobs, PrivateFiles, PrivateStore
from quorate.workers.execution.resources import Resources
from quorate.workers.execution.site import Site
from quorate.workers.execution.site_capacity import check_capacity
from quorate.workers.execution.site_result import is_delivery, keep_delivered, keep_early_result, keep_result
from quorate.workers.execution.task_inputs import client_models, fetch_task
from quorate.workers.execution.withdrawal import Withdrawal
from quorate.workers.governance.gate import Gate
from quorate.workers.governance.run_states import is_running
from quorate.workers.governance.site_file import own_model_hint

log = structlog.get_logger()


@dataclass(frozen=True)
class TaskOutput:
    """What a task produced, for each client and as a whole.

    encodes: images encoded besides those of the clients. device: where it trained, evaluated or merged.
    image_variant: that of the backbone whose features the clients used. encodes_on: as in `Manifest`.
    """

    results: tuple[ClientResult, ...] = ()
    outputs: dict[str, BlobRef] = field(default_factory=dict)
    encodes: int = 0
    device: torch.device = device.CPU
    image_variant: str = ""
    encodes_on: bool = False

    @property
    def device_name(self) -> str:
        """What the run records of the device and the variant."""
        name = device.name(self.device)
        return f"{name} with {self.image_variant} features" if self.image_variant else name


class Worker:
    """Executes tasks for the pool or for one site. cache: folder of features and drawn data sets.

    files: it runs in the orchestrator's process, with files as stores (see BlobClient); their errors end the run.
    site: everything that it sends then passes a Gate, which checks the policy and writes the ledger.
    shared: other workers, on other machines, serve the same queue.
    fault: why this process should take no more tasks; after one fault of its GPU, say, all later tasks would fail.
    """

    fault: WorkerFault | None = None
    error_type: type[Exception] | None = None  # of the error that ended the last task
    may_leave_gpu = True  # for the CPU, after a fault of the GPU
    stopped = ""  # why the last task was stopped without an answer
    end_process: Callable[[], None] | None = None  # as in Withdrawal
    on_hung_gpu: Callable[[str], None] | None = None  # as `give_up` in GpuWatch; None if no GPU is watched
    head_start: HeadStart | None = None  # from a site's description until its next task
    _ready_for = ""  # the last run for which this site has said that it is ready
    stops_at_bugs = False  # a bug in a plugin raises PluginCrashed, where it would only fail a client or a task
    _experiment: Experiment | None = None  # of the last task

    def __init__(
        self, *, name: str, stream: StreamWriter, state: StateStore, cache: Path, site: Site | None = None,
        files: bool = True, shared: bool = False,
    ) -> None:  # fmt: skip
        self._gate = Gate(site.data, stream) if site else None
        self.name, self.stream, self.state, self.site = name, self._gate or stream, state, site
        self.files, self.shared = files, shared
        device.use_exact_arithmetic()
        self._filler = CacheFiller()
        self._blobs = BlobClient(files=files, before_upload=self._gate.upload if self._gate else None)
        self._resources = Resources(cache, site, self._blobs)
        self._private: PrivateStore = (
            PrivateFiles(site.data.private, site.data.keep_days) if site else PrivateBlobs(self._blobs)
        )

    def handle(self, text: str) -> None:
        """Execute the task in this JSON, and append a Manifest or a TaskFailure to the run's stream.

        A task that the run withdraws gets neither. Raises LedgerError if a site cannot record that.
        """
        started = time.monotonic()
        self.error_type = None
        self.stopped = ""
        try:
            task = read_message(text)
        except ValidationError as e:
            return self._refuse(text, error_text(e, Task))
        if task.wire != WIRE and not self._only_informs(task):
            return self._refuse(text)
        self._blobs.start_task(task.deadline_s, task.deadline_key)
        if self._gate:
            self._gate.begin(task)
        self._stall = StallDetector(is_transferring=lambda: self._blobs.is_transferring)
        self._gpu = GpuWatch(task.deadline_s / 2, self._give_up)  # in time for another worker to get the task
        mark = mark_id(self.site.name if self.site else None, text)
        self._withdrawal = Withdrawal(task, mark, self.state, self._gate, self.end_process)
        try:
            self._answer(task, started)
        except Withdrawn:
            self.stopped = self._withdrawal.reason
            self._withdrawal.record()
        if self.error_type is ConnectionTooSlow and self.shared:
            self._pause(task, started)

    def has_head_start(self) -> bool:
        """Whether it encodes although it has no task."""
        return bool((work := self.head_start) and work.thread.is_alive())

    def unload_backbones(self) -> None:
        """Free their weights, between two tasks."""
        self._resources.unload_backbones()
        self._filler = CacheFiller()

    def _watch(self) -> None:
        self._withdrawal.watch()
        if self.on_hung_gpu and not device.is_given_up():
            self._gpu.look()

    def _give_up(self, reason: str) -> None:
        """End without an answer. The run then sends the task again, and does not wait long for this site to take it."""
        replace(self._withdrawal, reason=reason).record()
        if self.on_hung_gpu:
            self.on_hung_gpu(reason)

    def _answer(self, task: Task | TaskReference, started: float) -> None:
        heartbeats = beating(self.state, task, self._stall, self._watch, hides_progress=self._resources.adds_noise)
        with structlog.contextvars.bound_contextvars(**logs.facts(task)), heartbeats:
            with queries_announced_to(self._gate.query if self._gate else None):
                author, body = self._attempt(task, started)
            try:
                report(self.stream, task, author, body, until=self._blobs.deadline)
            except LedgerError as e:
                log.error("not reporting the result", error=str(e))
                if self.site:
                    from quorate.workers.governance.disk_reports import report_unrecorded  # noqa: PLC0415  it loads redis

                    report_unrecorded(self.site.name, e)

    def _only_informs(self, task: Task | TaskReference) -> bool:
        """Whether it brings a site a final model. That waits in its queue, and may outlast an upgrade."""
        return bool(self.site and is_delivery(task, self.site))

    def _refuse(self, text: str, fault: str = "") -> None:
        """Refuse a task of another protocol, or one that cannot be read because of a fault. Tell its run, if any."""
        if self._gate:
            self._gate.begin(None)
        try:
            address = Address.model_validate_json(text)
        except ValidationError:
            log.error("cannot read the task", error=fault)
            return
        if is_foreign := address.wire != WIRE:
            reason = str(mismatch("the worker", "the coordinator", address.wire))
            log.error("task refused", run=address.run, error=reason)
        else:
            reason = "the task is not understood"
            log.error("cannot read the task", error=fault)
        failure = TaskFailure(**address.model_dump(), code="client", message=reason, refused=is_foreign)
        with contextlib.suppress(StoreError):
            self.stream.append(address.run, "failure", to_loop(self._allowed(failure)))

    def _pause(self, task: Task | TaskReference, started: float) -> None:
        """Take no tasks for a while, so that workers with a faster connection get the one that failed here.

        In the rounds the pause lasts until the deadline. At the start of a run there may be no other worker, and the
        run should learn of it soon, so the pause is only as long as the failed attempt.
        """
        now = time.monotonic()
        until = self._blobs.retry_until
        if task.kind in STARTING:
            until = min(2 * now - started + 1, until)
        if until > now:
            log.warning("pausing, because this connection is too slow for the task", seconds=round(until - now))
            pulse(until - now)
            time.sleep(until - now)

    def _attempt(self, message: Task | TaskReference, started: float) -> tuple[Author, str]:
        early_encodes = self._end_head_start(message.run)
        try:
            task = fetch_task(message, self._blobs)
            if self._gate:
                self._gate.admit(task, self._resources.read_setting(task.setting).experiment)
            with self._encoding_in_time(task):
                work = partial(self._describe if task.kind == "describe" else self._execute, task)
                output = self._resources.with_usable_images(work)
        except Exception as e:  # whatever a plugin or a library raises fails this task, not the worker
            if self.files and type(e) in (BlobError, StoreError, PluginCrashed):
                raise
            self._stop_if_bug(e)
            self._withdrawal.check()  # a run that has ended deletes the inputs of its tasks
            return "failure", to_loop(self._allowed(self._failure(message, e)))
        activity.check()
        seconds, encodes = time.monotonic() - started, output.encodes + sum(r.encodes for r in output.results)
        manifest = Manifest(
            run=task.run, task_id=task.task_id, attempt=task.attempt, worker=self.name, results=output.results,
            outputs=output.outputs, encodes=early_encodes + encodes, seconds=seconds, device=output.device_name,
            encodes_on=output.encodes_on,
        )  # fmt: skip
        body = to_loop(self._allowed(manifest))
        sent = self._gate.summary(body) if self._gate else {}
        log.info("task done", kind=task.kind, clients=len(task.clients), seconds=round(seconds, 3), **sent)
        if task.kind == "describe":
            self._begin_head_start(task)
        return "manifest", body

    def _stop_if_bug(self, error: Exception) -> None:
        if self.stops_at_bugs and self._experiment and (crash := plugin_crash(error, self._experiment)):
            raise crash

    def _begin_head_start(self, task: Task) -> None:
        """A site that joins later has encoded before its description."""
        site, gate, setting = self.site, self._gate, self._resources.read_setting(task.setting)
        if site and gate and not setting.fingerprint:

            def goes_on() -> bool:
                return is_running(self.state, site.name, task.run) and gate.still_agrees(setting.experiment)

            self.head_start = HeadStart(task.run, partial(slow_needs, task, self._resources), goes_on)

    def _end_head_start(self, run: str) -> int:
        """Return how many images it has encoded for this run."""
        if self.has_head_start():
            activity.report("encoding images")  # the task has begun without a report
        ended, self.head_start = self.head_start, None
        encodes = ended.end() if ended else 0
        return encodes if ended and ended.run == run else 0

    def _encoding_in_time(self, task: Task) -> contextlib.AbstractContextManager[None]:
        """A worker in the loop's process takes none of the run's time, so it never has to ask for more."""
        listener = within_deadline(self._blobs.started, task.deadline_s)
        return reporting_to(listener) if self.site or self.shared else contextlib.nullcontext()

    def _allowed[Message: (Description, Manifest, TaskFailure)](self, message: Message) -> Message:
        return self._gate.allowed_part(message) if self._gate else message

    def _failure(self, task: Task | TaskReference, cause: Exception) -> TaskFailure:
        self.fault, self.error_type = machine_fault(cause), type(cause)
        failure, reason = task_failure(task, cause, self.site), redact_urls(f"{type(cause).__name__}: {cause}")
        report_failure = log.info if isinstance(cause, ApprovalPending) else log.warning  # a run asks again and again
        news = {"is_news": True} if self.site and failure.refused else {}
        report_failure("task refused" if failure.refused else "task failed", kind=task.kind, error=reason, **news)
        if self.site and is_delivery(task, self.site):
            hint = advise(
                "remove the cause, then ask the coordinator for `{}`", Command("submit", Flag("resume", task.run))
            )
            log.warning("this site has not got the model of a finished run", hint=hint)
        elif self.site and task.kind == "evaluate" and failure.code == "grant":
            hint = advise(
                "if the run has finished, ask the coordinator for `{}`", Command("submit", Flag("resume", task.run))
            )
            log.warning("the URL of a model has expired", hint=hint)
        needs_gpu = self._experiment and self._experiment.device == "cuda"
        if self.fault and self.may_leave_gpu and not needs_gpu and device.give_up(cause):
            self.unload_backbones()
            self.fault = None
        return failure

    def _execute(self, task: Task) -> TaskOutput:
        if self.site and is_delivery(task, self.site):
            keep_delivered(task, self._resources, self.site)
            return TaskOutput()
        if task.kind not in STARTING:  # a large owner has more time, but not for a hang
            self._stall.limit_s = self._resources.read_setting(task.setting).experiment.rounds.slow_task_s
        setting, method = self._prepare(task)
        if task.kind == "init":
            return self._init(task, setting, method)
        if task.kind == "encode":
            return self._encode(task, setting, method)
        if task.deadline_s > setting.experiment.rounds.deadline_s:  # the extra time is only for work that advances
            self._stall.limit_s = self._gpu.limit_s = setting.experiment.rounds.deadline_s
            if task.kind == "train":
                self._blobs.deadline_key = "rounds.task_s"
        if task.kind == "merge":
            return self._refine(task, setting, method)
        run = self._by_variant if method.traits.mixed else self._clients
        output = run(task, setting, method) if task.clients else TaskOutput()  # such a task only brings the model
        if task.kind == "evaluate":
            keep_result(task, self._resources, output.results)
        return output

    def _by_variant(self, task: Task, setting: Setting, method: Method) -> TaskOutput:
        """Train or evaluate clients whose models take different inputs."""
        held_out = self._resources.owners_in(task).held_out
        slots: dict[Method, list[ClientSlot]] = {}
        for slot in task.clients:
            variant = method.variant(task.group, "" if slot.client in held_out else slot.client)
            slots.setdefault(variant, []).append(slot)
        parts = []
        for variant, own in slots.items():
            with self._needed_here(task):
                its_setting = setting.with_backbone(variant.other_backbone)
            part = task.model_copy(update={"clients": tuple(own)})
            parts.append(self._clients(part, its_setting, variant, is_whole=len(slots) == 1))
        results = {result.client: result for part in parts for result in part.results}
        in_order = tuple(results[slot.client] for slot in task.clients)
        return replace(parts[0], results=in_order, encodes=sum(part.encodes for part in parts))

    def _clients(self, task: Task, setting: Setting, method: Method, *, is_whole: bool = True) -> TaskOutput:
        """Train or evaluate the clients of a task. is_whole: they are all that the loop has asked with it."""
        model = self._resources.model(task.inputs["model"])
        together = len(task.clients) if task.kind == "train" and method.trains_together else 1
        chosen = self._device(setting, method, together * size(model))
        clients = ClientTask(
            task, setting.to(chosen), method, on_device(model, chosen), self._resources, self._private, self._blobs,
            on_scores=partial(self._deliver, task) if is_whole else lambda _: None, gate=self._gate,
            on_error=self._stop_if_bug,
        )  # fmt: skip
        encodes = clients.encode()
        with returning_freed_memory(clients.most_copied()):
            results = tuple(clients.train() if task.kind == "train" else clients.evaluate())
        variant = self._resources.features(setting.experiment.model.backbone).backbone.image_variant
        return TaskOutput(results=results, encodes=encodes, device=chosen, image_variant=variant)

    def _deliver(self, task: Task, results: Sequence[ClientResult]) -> None:
        """Give the site its model and the run its scores, ahead of the answer."""
        keep_early_result(task, self._resources, results)
        send_early(self._allowed(early_manifest(task, self.name, results)), self.stream)

    def _device(self, setting: Setting, method: Method, parameters: int) -> torch.device:
        """Where a task works that trains so many bytes of parameters at the same time."""
        backbone = self._resources.features(setting.experiment.model.backbone).backbone
        return training_device.choose(setting.experiment, method, parameters, backbone.device)

    def _prepare(self, task: Task) -> tuple[Setting, Method]:
        """The setting and the method of a task."""
        with self._needed_here(task):
            self._experiment = self._resources.read_setting(task.setting).experiment
            setting = self._resources.setting(task.setting)
            method = load_method(setting.experiment, self._resources.allowed)
            if task.clients:
                self._resources.owners_in(task)
            if task.kind != "init" or not self.shared:
                training_device.check(setting.experiment)
        if self._gate and task.clients:
            self._gate.admit_owners(self._present(task), [s.client for s in task.clients if task.kind == "train"])
        return setting, method

    def _present(self, task: Task) -> Iterator[Owner]:
        """The owners of a task, without the images that were deleted since the run began."""
        owners = self._resources.owners_in(task)
        known = owners.clients | owners.held_out
        yield from (self._resources.available(known[slot.client]) for slot in task.clients if slot.client in known)

    @contextlib.contextmanager
    def _needed_here(self, task: Task) -> Iterator[None]:
        """Raise WorkerFault if other workers may have what the block misses here."""
        try:
            yield
        except (ConfigError, DataError) as e:
            if not self.shared or task.kind == "init":
                raise
            raise WorkerFault(f"the machine {socket.gethostname()} lacks something that the run needs: {e}") from e

    def _describe(self, task: Task) -> TaskOutput:
        """Upload which clients, classes and domains there are here, and with how many images."""
        setting = self._resources.read_setting(task.setting)
        experiment = setting.experiment
        self._experiment = experiment
        is_bundled = ":" not in experiment.method.name  # a site that does not consent to it says so before the rounds
        method = load_method(experiment, self._resources.allowed) if self.site and is_bundled else None
        activity.report("listing files")
        owners, record, changes = self._resources.begin(setting, task.run)
        activity.report("loading the backbone")
        self._blobs.start_task(task.deadline_s, task.deadline_key)  # the run has waited while the listing advanced
        if self._gate:
            training = [name for name, owner in owners.clients.items() if self._resources.trains(owner)]
            self._gate.admit_owners((owners.clients | owners.held_out).values(), training)
            if method:
                self._gate.admit_method(method, owners.clients.values())
            check_capacity(experiment, owners, self._resources)
        with self._encoding_in_time(task):
            encode_before_joining(task, owners, self._resources)
        description = describe(experiment, owners, record, changes, self._resources)
        if self.site:
            description = with_trial_seeds(description, experiment, task, self.site.data.key_holder)
        uploaded, _ = self._blobs.upload(task.outputs["description"], canonical(self._allowed(description)))
        return TaskOutput(outputs={"description": uploaded})

    def _init(self, task: Task, setting: Setting, method: Method) -> TaskOutput:
        """Upload version 0. Raises ConfigError if the method cannot learn to distinguish some classes."""
        backbone = self._resources.features(setting.experiment.model.backbone).backbone
        verdict = check_classes(setting, method, backbone)
        if verdict.refused:
            raise verdict.refused
        state = method.init(setting)
        if state.server:
            raise ConfigError(f"{type(method).__name__} starts with server tensors, which version 0 cannot hold")
        warnings = [*self._resources.data_warnings(task), *verdict.warnings]
        data, later = write_state(state, warnings), self._training_upload(state, setting, method)
        return TaskOutput(outputs={"state": self._blobs.upload(task.outputs["state"], data, later)[0]})

    def _encode(self, task: Task, setting: Setting, method: Method) -> TaskOutput:
        """Put some more features into the cache. When all are there, load the towers that the method trains with."""
        encodes = self._filler.meet(needs_of(task, method, self._resources), task.deadline_s)
        is_told = self.site is None or ENCODED.is_allowed(self.site.data.policy)
        goes_on = bool(encodes) and (is_told or not self._filler.is_done)  # or it would show that an image is new
        uses_towers = not method.traits.cached or method.learns_words
        if not goes_on and uses_towers and not method.traits.mixed:  # `init` would build other sites' backbones too
            method.init(setting)
        if not goes_on and self.site and setting.experiment.secure_aggregation and self._ready_for != task.run:
            self._ready_for, hint = task.run, own_model_hint(self.site.data)
            log.info("this site is ready, and the masked run begins when all sites have encoded", hint=hint)
        return TaskOutput(encodes=encodes, encodes_on=goes_on and not is_told)

    def _training_upload(self, state: State, setting: Setting, method: Method) -> FutureUpload | None:
        """What each training task of the pool will upload; None for sites, whose connections differ."""
        if self.site or not method.traits.trains:
            return None
        codec = self._codec(setting)
        sizes = [expected_size(method.form(model), codec) for model in state.tensors.values()]
        return FutureUpload(max(sizes, default=0), setting.experiment.rounds.slow_task_s)

    @one_thread()
    def _refine(self, task: Task, setting: Setting, method: Method) -> TaskOutput:
        """Refine a merged model, and upload it."""
        files, public, encodes = self._resources.public(setting, task.run)
        activity.report("training")
        model = self._resources.model(task.inputs["model"])
        chosen = self._device(setting, method.variant(task.group) if method.traits.mixed else method, size(model))

        def models(prefix: str) -> tuple[Tensors, ...]:
            named = {name.removeprefix(prefix): ref for name, ref in task.inputs.items() if name.startswith(prefix)}
            sent = client_models(named, self._blobs, self._codec(setting))
            return tuple(on_device(model, chosen) for model in sent)

        groups = sorted({name.split("/")[1] for name in task.inputs if name.startswith("others/")})
        bases = {name for name in task.inputs if name.startswith("base/")}
        merged = Merged(
            base=task.base, setting=setting.to(chosen), group=task.group, model=on_device(model, chosen),
            members=models(""), public=public.to(chosen), others={g: models(f"others/{g}/") for g in groups},
            files=files, has_late_members=bases != {f"base/{task.base}"},
        )  # fmt: skip
        uploaded, _ = self._blobs.upload(task.outputs["model"], pack(method.refine(merged)))
        return TaskOutput(outputs={"model": uploaded}, encodes=encodes, device=chosen)

    def _codec(self, setting: Setting) -> Codec:
        codec: Codec = load("quorate.learning.codecs", setting.experiment.codec, allowed=self._resources.allowed)
        return codec
