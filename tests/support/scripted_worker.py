"""A site's worker for the tests of the engine. It opens no image, checks no policy, keeps no ledger and scores nothing.

It trains the real method on made-up features, and protects its updates, so that the engine can merge them.
"""

from dataclasses import replace
from types import SimpleNamespace

from quorate.compute.tensors import unpack
from quorate.infra.plugins import load
from quorate.learning.local_steps import LocalSteps
from quorate.learning.method import Client
from quorate.learning.opening import load_method
from quorate.learning.pipeline import Label, encode_update, of_method, write_state, write_update
from quorate.protection.choice import protection_of
from quorate.protection.mechanism import Job
from quorate.protection.sending import protected_update
from quorate.schemas.base import canonical, derive, digest
from quorate.schemas.disclosure import ENCODED
from quorate.schemas.errors import BlobMissing
from quorate.schemas.experiment import Setting
from quorate.schemas.messages import ClientResult, Description, Manifest, Portion, Split, Task, to_loop
from quorate.workers.execution.blob_client import BlobClient
from quorate.workers.execution.failures import task_failure
from quorate.workers.execution.private_state import PrivateFiles
from tests.support import toys

CLASSES = tuple(toys.COLOURS)
IMAGES_PER_TASK = 15


class ScriptedWorker:
    """Serves a site with one owner, who has so many images."""

    def __init__(self, site, images, stream):
        self.site, self.stream = site, stream
        self.split = Split(train=images - 2 * (images // 5), val=images // 5, test=images // 5)
        self.blobs, self.private = BlobClient(), PrivateFiles(site.data.private)
        self.prepared = {}

    def handle(self, text):
        task = Task.model_validate_json(text)
        self.blobs.start_task(task.deadline_s)
        try:
            done = getattr(self, f"_{task.kind}")(task)
        except BlobMissing as error:  # the run no longer needs this task, and has deleted its inputs
            self.stream.append(task.run, "failure", to_loop(task_failure(task, error, self.site)))
            return
        header = {"run": task.run, "task_id": task.task_id, "attempt": task.attempt}
        self.stream.append(task.run, "manifest", to_loop(Manifest(**header, **done, worker="w", seconds=0.01)))

    def _describe(self, task):
        name, policy = self.site.name, self.site.data.policy
        split = Split(uncounted=True) if policy.level == "noise" else self.split
        description = Description(
            site=name, level=policy.level, clients={name: split}, classes=CLASSES,
            fingerprint=toys.TOY.fingerprint, same_members=policy.needs_masks,
        )  # fmt: skip
        return self._output(task, "description", canonical(description))

    def _init(self, task):
        _, setting, method = self._prepare(task)
        return self._output(task, "state", write_state(method.init(setting)))

    def _encode(self, task):
        """A file counts the encoded images, because a cache outlives its worker."""
        cache = self.site.data.private.with_suffix(".encoded")
        before = int(cache.read_text()) if cache.exists() else 0
        encodes = min(IMAGES_PER_TASK, self.split.images - before)
        cache.write_text(str(before + encodes))
        return {"encodes": encodes if ENCODED.is_allowed(self.site.data.policy) else 0}

    def _evaluate(self, task):
        """Each model has a score of its own at each site, and beats zero-shot."""
        accuracy = 0.8 + derive(0, self.site.name, digest(self.blobs.get(task.inputs["model"]))) % 1000 / 5000
        metrics = {"accuracy": accuracy, "validation": accuracy, "zero_shot": 0.5, "examples": self.split.test}
        metrics = {} if self.site.data.policy.level == "noise" else metrics
        return {"results": [ClientResult(client=slot.client, metrics=metrics) for slot in task.clients]}

    def _train(self, task):
        (slot,), (sent, setting, method) = task.clients, self._prepare(task)
        kept, seed = self.private.read(task.run, slot), derive(0, slot.client)
        client = Client(
            name=slot.client, base=task.base - sent.first_version * (task.base >= sent.first_version), setting=setting,
            incoming=unpack(self.blobs.get(task.inputs["model"])), private=of_method(kept), group=task.group,
            train=toys.examples(setting, self.split.train, seed), val=toys.examples(setting, self.split.val, seed + 1),
            steps=LocalSteps(task.portion or Portion()),
        )  # fmt: skip
        mechanism = protection_of(sent.experiment).mechanism(method)
        job = Job(task, SimpleNamespace(enrolment=self.site.data.key_holder, answers=lambda *_: None))
        update, metrics = protected_update(mechanism, job, client, method.train(client), private=kept, transforms=())
        codec = load("quorate.learning.codecs", sent.experiment.codec)
        encoded = encode_update(client, update, private=kept, codec=codec)
        weight = update.weight
        private = self.private.write(task.run, slot, encoded.private)
        data = write_update(encoded.packed, Label(slot.client, weight, metrics, private, 0))
        blob, _ = self.blobs.upload(slot.outputs["update"], data)
        effort = {"steps": max(client.steps.taken), "training_s": 0.009} if task.portion and client.steps.taken else {}
        result = {"update": blob, "private": private, "weight": weight, "metrics": metrics, "payload_bytes": blob.size}
        return {"results": [ClientResult(client=slot.client, **result, **effort)]}

    def _prepare(self, task):
        """The setting as it was sent, as the method gets it, and the method."""
        if (key := task.setting.blob.sha256) not in self.prepared:
            sent = Setting.model_validate_json(self.blobs.get(task.setting))
            setting = replace(toys.setting(sent.experiment), classes=CLASSES)
            self.prepared[key] = sent, setting, load_method(sent.experiment)
        return self.prepared[key]

    def _output(self, task, name, data):
        return {"outputs": {name: self.blobs.upload(task.outputs[name], data)[0]}}
