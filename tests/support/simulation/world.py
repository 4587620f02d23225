"""What outlives a loop: the clock, the stream, the last commit, and the workers."""

from heapq import heappop, heappush
from itertools import count
from math import inf

from quorate.infra.state_store.state import claim_name
from quorate.infra.state_store.stream import Entry
from quorate.protection.steps.share import REPLACES
from quorate.schemas.causes import Cause
from quorate.schemas.messages import BlobRef, ClientResult, Manifest, TaskFailure
from quorate.workers.execution.site import CLAIM_S
from tests.support.simulation.audit import Violation
from tests.support.simulation.scenario import RUN
from tests.support.states import BLOB

ENCODING_S = 4
"""How long a worker with an empty cache encodes before it asks for more time."""


class World:
    """It is the clock, the stream and the state store of each loop. The body of an answer is an object, not JSON.

    Answers are given their empty dictionaries, because pydantic is slow to copy a default.
    """

    def __init__(self, scenario, random):
        self.scenario = scenario
        self.random = random
        self.time = 0.0
        self.commit = None
        self.servers = {}  # by version: the tensors of a running sum
        self.replaced = {}  # by the key of an update: the share that its worker has subtracted
        self.entries = []
        self.coming = []  # a heap of answers, each after its time and a number
        self.work = {}  # by task and attempt: from when until when it has a heartbeat
        self._numbers = count()
        self._claims = {claim_name(site): habits for site, habits in scenario.habits.items() if site}

    # --- the clock

    def now(self):
        return self.time

    def catch_up(self, at):
        assert at <= self.time

    def advance(self, until):
        while self.coming and self.coming[0][0] <= until:
            self.time, _, answer = heappop(self.coming)
            self.append(RUN, "answer", answer)
        self.time = until

    def next_change(self):
        """When a worker next begins or ends a task, dies or returns."""
        outages = (habits.away for habits in self.scenario.habits.values())
        return min((at for span in (*self.work.values(), *outages) for at in span if at > self.time), default=inf)

    # --- the stream

    def append(self, run, author, body):
        self.entries.append(Entry(str(len(self.entries) + 1), self.time, author, body))

    def read(self, run, after, until):
        if int(after) == len(self.entries) and until > self.time:
            until = min(until, self.coming[0][0]) if self.coming else until
            if until == inf:
                raise Violation("the run waits forever")
            self.advance(until)
        return self.entries[int(after) :]

    # --- the state store

    def load(self, run):
        return "the store is never emptied"

    def removed_sites(self):
        return frozenset(
            site for site, habits in self.scenario.habits.items() if habits.removed_at <= self.now() and site
        )

    def notes(self, run, attempt_ids):
        return {}

    def owner(self, claim):
        """The worker that holds the claim of a site, and for how long. The claim outlasts a dead one."""
        begin, end = self._claims[claim].away
        if not begin <= self.time < end:
            return "worker", CLAIM_S
        left_s = begin + CLAIM_S - self.time
        return ("worker", left_s) if begin and left_s > 0 else None

    # --- the workers

    def send(self, task, in_sum=()):
        """A task waits in its queue while its site is away. One that is under way when its worker dies is lost.

        in_sum: the clients that must take their earlier share out of a running sum.
        """
        habits = self.scenario.habits[task.site]
        leaves_at, returns_at = habits.away
        begin = returns_at if leaves_at <= self.time + 1 < returns_at else self.time + 1
        if habits.loses and self.random.random() < habits.loses:
            self.work[task.task_id, task.attempt] = begin, begin
            return
        is_cold = habits.cold[0] <= begin < habits.cold[1] and task.kind in ("train", "evaluate", "merge")
        end = begin + (ENCODING_S if is_cold else self._seconds(task, habits)) - 1
        is_lost = begin < leaves_at <= end
        self.work[task.task_id, task.attempt] = begin, leaves_at if is_lost else end
        if is_lost or begin == inf:
            return
        answer = self._failure(task, habits, begin, is_cold=is_cold) or self._manifest(task, habits, in_sum)
        heappush(self.coming, (end, next(self._numbers), answer))
        if self.random.random() < habits.repeats:
            heappush(self.coming, (end + self.random.choice((0, 1, 3, 15)), next(self._numbers), answer))

    def _seconds(self, task, habits):
        if task.kind in ("train", "merge"):
            return self.random.choice(habits.task_s)
        encodes = task.kind == "encode" or "invite" in task.task_id
        return habits.encode_s if encodes else 1

    def _failure(self, task, habits, at, *, is_cold):
        header = {"run": RUN, "task_id": task.task_id, "attempt": task.attempt}
        if at >= habits.refuses_from:
            return TaskFailure(**header, code="client", message="its owner says no", refused=True)
        if habits.pending[0] <= at < habits.pending[1]:
            return TaskFailure(**header, code="client", message="not approved yet", refused=True, pending=True)
        if is_cold:
            return TaskFailure(**header, code="client", cause=Cause.STILL_ENCODING, message="9 left", pending=True)
        if task.kind in ("train", "merge") and self.random.random() < habits.breaks:
            return TaskFailure(**header, code="client", message="its images cannot be read")
        if self.random.random() < habits.fails:
            return TaskFailure(**header, code="infra", message="out of memory")
        return None

    def _manifest(self, task, habits, in_sum):
        results = tuple(self._result(task, client, habits, in_sum) for client in task.clients)
        return Manifest(
            run=RUN, task_id=task.task_id, attempt=task.attempt, worker="w", seconds=1, results=results, outputs={}
        )

    def _result(self, task, client, habits, in_sum):
        """The key of an update says whose it is, and from which version and variant it has started."""
        if task.kind != "train" or self.random.random() < habits.faulty:
            return ClientResult(client=client, metrics={})
        blob = BlobRef(key=f"{client}/{task.base}/{task.group}/{next(self._numbers)}", sha256=BLOB.sha256, size=1)
        replaces = client in in_sum and client in task.private
        if replaces:
            self.replaced[blob.key] = task.private[client]
        metrics = {REPLACES: 1.0} if replaces else {}
        return ClientResult(client=client, update=blob, private=blob, weight=1.0, metrics=metrics)
