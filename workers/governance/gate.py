"""The one way out of a site: checks each task against the policy, and records everything before it leaves.

A site's worker uploads only through `Gate.upload` and reports only through `Gate.append`. It passes each message
through `Gate.allowed_part` first, and the label of each update through the same list (`Ready.allowed_label`).
"""

import json
import secrets
from collections.abc import Callable, Iterable
from datetime import UTC, datetime
from functools import partial
from typing import TYPE_CHECKING, Any

import safetensors
import structlog

from quorate.infra.formats.safetensors_header import read_header
from quorate.infra.state_store.stream import Author, Entry, StreamWriter
from quorate.schemas.base import canonical, digest
from quorate.schemas.errors import ApprovalPending, LedgerOutOfDate, Refused
from quorate.schemas.experiment import Experiment, Setting, SiteData
from quorate.schemas.messages import Description, Header, Manifest, Task, TaskFailure
from quorate.schemas.privacy import MaskedSum
from quorate.schemas.scores.noisy import NoisyCounts
from quorate.schemas.site_records import NOWHERE, Sent, SentRecord
from quorate.workers.governance import budget, refusals
from quorate.workers.governance.approvals import SHOWN, Approvals, as_agreed, experiment_hash, needs_approval
from quorate.workers.governance.ledger import Ledger
from quorate.workers.governance.masks import MaskedSums
from quorate.workers.governance.spending import RunKey, RunSpending
from quorate.workers.governance.tally import Shortfall
from quorate.workers.governance.withheld_scores import allowed_message

if TYPE_CHECKING:
    from quorate.data.splitting.owners import Owner
    from quorate.learning.method import Method
    from quorate.workers.privacy.noisy_counts import ExactCounts

UPLOADS: dict[str, Sent] = {"describe": "description", "init": "model", "evaluate": "own_model"}
"""What a task uploads, by its kind, unless it is an update."""

MASKED_TENSORS = {"masked", "sealed_seed"}

LEAST_COST = 1e-10
"""Counts that may cost less would be all noise."""
BLURRING = 1.0
"""The least noise of counts at a site with a `min_count`, whatever the epsilon of the run is."""

log = structlog.get_logger()


class Gate:
    """The gate of one worker process, for one task at a time. Everything that records raises LedgerError.

    sent: the lines of the current task.
    """

    def __init__(self, site: SiteData, stream: StreamWriter) -> None:
        self.site, self._stream = site, stream
        self._ledger, self._approvals = Ledger(site.private), Approvals(site.private)
        self._shortfall = Shortfall(site)
        self._sums = MaskedSums(site) if site.policy.level == "masks" else None
        self.begin(None)

    def begin(self, task: Header | None) -> None:
        """Turn to a new task; None if it cannot be read. Nothing may be uploaded until it is admitted."""
        self.sent: list[SentRecord] = []
        self._facts: dict[str, Any] = {}
        self._admitted: Experiment | None = None
        self._sum: MaskedSum | None = None
        self._unpaid: dict[str, object] = {}  # the charge for noisy numbers that no line has yet
        self._labelled: set[str] = set()  # the metrics that have left in the labels of this task's updates
        if task:
            self._facts = {"run": task.run, "task_id": task.task_id, "kind": task.kind, "version": task.base}

    def admit(self, task: Task, experiment: Experiment) -> None:
        """Check a task before any work is done for it. Raises Refused (ApprovalPending), StoreError."""
        sha256 = experiment_hash(experiment)
        self._facts |= {"method": experiment.method.name[:256], "experiment": sha256}
        refusals.raise_first(refusals.of_task(self.site, task, experiment))
        if refused := self._approvals.refusal_of(experiment):
            raise Refused(f"its owner has refused experiment {refused[:SHOWN]}")
        self._check_budget(experiment)
        if needs_approval(self.site.policy, experiment) and not self._approvals.covers(experiment):
            self._approvals.request(task.run, experiment)
            message = f"the owner has not approved experiment {sha256[:SHOWN]} yet"
            raise ApprovalPending(message, hint=f"at the site: quorate approve {sha256[:SHOWN]}")
        self._admitted = self._approvals.as_shown(experiment) if self.site.policy.approve else experiment
        self._task = task

    def still_agrees(self, experiment: Experiment) -> bool:
        """Whether the owner has neither refused an admitted experiment since, nor revoked its approval."""
        is_approved = not needs_approval(self.site.policy, experiment) or self._approvals.covers(experiment)
        return is_approved and not self._approvals.refuses(experiment)

    def admit_owners(self, owners: Iterable["Owner"], training: Iterable[str]) -> None:
        """Check the owners that the task is about. training: the names of those that will train. Raises Refused."""
        owners = list(owners)
        refusals.raise_first(refusals.of_clients(self.site, training))
        if any(owner.parts.folds for owner in owners) and not as_agreed(self._experiment, self.site).use_all_labels:
            raise Refused("this site no longer allows cross-validation", hint="start a new run")
        privacy = self._experiment.unit_privacy  # with noise per unit, only a refusal would show that a class is small
        is_hidden = bool(self._experiment.secure_aggregation or privacy)
        counts_absent = self._experiment.is_logistic_on_labels
        refusals.raise_first(
            refusals.of_counts(self.site.policy, owners, masked=is_hidden, counts_absent=counts_absent)
        )
        if self._experiment.method_profile.sums_validation_images:
            refusals.raise_first(refusals.of_validation_sums(self.site.policy, owners))

    def admit_method(self, method: "Method", owners: Iterable["Owner"]) -> None:
        """Check the part of `admit_sum` that is known at the start of a run. Raises Refused."""
        if self._sums:
            refusals.raise_first(self._sums.of_method(self._experiment, method, _training(owners)))

    def admit_sum(self, setting: Setting, method: "Method", owners: Callable[[], Iterable["Owner"]]) -> None:
        """Check the sum that a training task is for. owners: finds all of the site's. Raises as `admit`."""
        if self._sums:
            self._sum = self._sums.admit(self._task, setting, method, _training(owners()))

    def admit_draw(self) -> None:
        """Check that the run can pay for noisy steps, before any is taken. Raises Refused.

        Whether they fail depends on their noisy numbers, so a failure costs as much as the update.
        """
        charge = self._charge(secrets.token_hex(32))
        self._check_release(self._line("failure", NOWHERE, b"", **charge))
        self._unpaid = charge

    def expect_update(self) -> None:
        """Likewise charge a failure to encode or mask an answer. Its numbers are on record, so it counts once."""
        self._unpaid = self._charge(self._question)

    def allowed_part[Message: (Description, Manifest, TaskFailure)](self, message: Message) -> Message:
        """The part of a message about the current task that may leave."""
        experiment = self._admitted.model_dump(mode="json") if self._admitted else {}
        is_training = self._facts.get("kind") == "train"
        return allowed_message(message, self.site.policy, experiment, is_training=is_training, of_method=self._labelled)

    def upload(self, key: str, data: bytes) -> None:
        """Record a blob that is about to be uploaded. An update with privacy is charged. Raises Refused."""
        experiment, what = self._experiment, UPLOADS.get(self._facts["kind"], "update")
        is_protected = experiment.privacy or experiment.secure_aggregation
        if what == "own_model" and (is_protected or not self.site.policy.share_own_model):
            raise Refused("this site does not send its own model")
        if what != "update":
            self._record(what, key, data, content=json.loads(data) if what == "description" else {})
            return
        tensors, label = read_header(data)
        epsilon = experiment.privacy.epsilon if experiment.privacy else None
        charge = {"epsilon": epsilon, "masked_sum": self._sum, **self._release_in(data)}
        record = self._line(what, key, data, content=label, masked=tensors == MASKED_TENSORS, **charge)
        self._ledger.append(record, partial(self._check_update, record))  # another run may have been faster
        self._unpaid = {}
        self.sent.append(record)
        self._labelled.update(json.loads(label.get("metrics", "{}")))

    def noisy_counts(self, client: str, exact: "ExactCounts") -> NoisyCounts | None:
        """Add noise to the counts of this evaluation, and record the charge. The same model gets the same answer.

        The counts cost what the run's updates have cost, less any earlier counts. Returns None if that is nothing.
        """
        policy, release = self.site.policy, digest(canonical([client, self._task.inputs["model"].blob.sha256]))
        with self._ledger.appending() as write:
            run = self._ledger.spending().runs.get(self._run, RunSpending())
            if earlier := run.scores.get(release):
                return NoisyCounts.model_validate(
                    earlier.content | ({} if policy.allows_all_counts else {"classes": ()})
                )
            if (cost := min(run.training_cost, run.completed().training_cost) - run.test_cost) < LEAST_COST:
                return None
            multiplier = max(cost**-0.5, BLURRING if policy.smallest_count > 1 else 0.0)
            counts = exact.noised(multiplier, per_class=policy.allows_all_counts)
            charge = {"epsilon": run.epsilon, "noise_multiplier": multiplier, "release": release}
            write(self._line("answer", NOWHERE, b"", content=counts.model_dump(), **charge))
        return counts

    def query(self, url: str, data: bytes, images: int) -> None:
        """Record a request that is about to be sent to a black box."""
        self._record("images", url, data, content={"images": images})

    def append(self, run: str, author: Author, body: str) -> Entry:
        """Record an answer and add it to the stream. Repeating it after a StoreError adds no second line."""
        data = body.encode()
        if not self.sent or self.sent[-1].sha256 != digest(data):
            content = json.loads(body)
            what: Sent = "answer" if author == "manifest" else "refusal" if content.get("refused") else "failure"
            self._facts |= {"run": run, "task_id": content.get("task_id", "")}
            charge = self._unpaid if self.site.policy.epsilon and _may_follow_from_noise(content) else {}
            self._record(what, "stream", data, content=content, **charge)
        return self._stream.append(run, author, body)

    def record_stop(self, reason: str) -> None:
        """Record that the task ends without an answer. It counts as a failure."""
        self._record("failure", NOWHERE, b"", content={"message": reason})

    def summary(self, answer: str) -> dict[str, object]:
        """For the log: the method of the task, its bytes with those of the answer, and whether updates were masked."""
        masked = [record.masked for record in self.sent if record.what == "update"]
        size = sum(record.bytes for record in self.sent) + len(answer.encode())
        return {"method": self._facts["method"], "bytes": size} | ({"masked": all(masked)} if masked else {})

    @property
    def _experiment(self) -> Experiment:
        if self._admitted is None:
            raise Refused("this site has not admitted the task")
        return self._admitted

    @property
    def _run(self) -> RunKey:
        return self._facts["run"], self._facts["experiment"]

    def _release_in(self, update: bytes) -> dict[str, object]:
        """The charge for an update with privacy per unit. A repeat has the same question and numbers."""
        if not self._experiment.unit_privacy:
            return {}
        tensors = safetensors.deserialize(update)  # type: ignore[no-untyped-call, unused-ignore]
        numbers = {name: digest(t["data"]) for name, t in tensors if name != "sealed_seed"}
        return self._charge(f"{self._question}-{digest(canonical(numbers))}")

    @property
    def _question(self) -> str:
        """What a task asks. A share of the noise is sized for the floor."""
        experiment = self._experiment
        return digest(canonical([self._task.question, experiment.secure_aggregation and experiment.rounds.floor]))

    def _charge(self, release: str) -> dict[str, object]:
        """The fields of a line that spends the noise of this task; none without privacy per unit."""
        privacy = self._experiment.unit_privacy
        protection = self._task.protection
        if not (privacy and protection and protection.noise_multiplier):
            return {}
        noise = {"noise_multiplier": protection.noise_multiplier, "release": release}
        return {"epsilon": privacy.epsilon, "delta": privacy.delta, **noise}

    def _check_update(self, record: SentRecord) -> None:
        self._check_budget(self._experiment)
        if self._sums:
            if not (record.masked and record.masked_sum):
                raise Refused("this site has not admitted the sum that the update is for")
            self._sums.confirm(record.run, self._experiment, record.masked_sum)
        if self.site.policy.accounting == "exact":
            self._check_release(record)

    def _check_release(self, record: SentRecord) -> None:
        if self.site.policy.epsilon and (privacy := self._experiment.privacy):
            refusals.raise_first(refusals.of_release(self._ledger.spending(), record, privacy))

    def _check_budget(self, experiment: Experiment) -> None:
        if self.site.policy.epsilon and experiment.privacy:
            if self._shortfall.in_words():
                raise LedgerOutOfDate("the ledger is out of date, so the spent epsilon is unknown")
            budget.check(self.site, self._ledger.spending(), self._run, experiment, self._facts["kind"])

    def _line(self, what: Sent, to: str, data: bytes, **more: Any) -> SentRecord:
        sent = {"what": what, "to": to, "bytes": len(data), "sha256": digest(data)}
        sent["protection"] = self.site.policy.level
        return SentRecord.model_validate({"time": datetime.now(UTC), **self._facts, **sent, **more})

    def _record(self, what: Sent, to: str, data: bytes, **more: Any) -> None:
        self._ledger.append(record := self._line(what, to, data, **more))
        self.sent.append(record)


def _training(owners: Iterable["Owner"]) -> list["Owner"]:
    return [owner for owner in owners if len(owner.parts.train)]


def _may_follow_from_noise(answer: dict[str, Any]) -> bool:
    """Whether it is a failure that is neither a refusal, nor due to the machine or the time."""
    return answer.get("code") == "client" and not (answer.get("refused") or answer.get("cause"))
