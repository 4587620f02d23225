"""A worker's pool stops even if the signal interrupts it while it hands a task to a child. It needs no broker."""

import subprocess
import sys

PROGRAM = """
from contextlib import suppress
from celery import Celery
from kombu.asynchronous import Hub, set_event_loop
from quorate.infra.queues.celery_pool import Pool

app, hub = Celery(), set_event_loop(Hub())
pool = Pool(2, app=app, threads=False, initargs=(app, "pool@test"))
pool.start()
pool.register_with_event_loop(hub)
loop, children = hub.create_loop(), list(pool._pool._pool)
while pool._pool.ready() < 2:
    next(loop)

def interrupt(child):
    send = child.send_job_offset
    def send_header_and_stop(header, offset):
        sent = send(header, offset)
        pool.stop()  # as Celery's handler of SIGTERM does
        return sent
    child.send_job_offset = send_header_and_stop

for child in children:
    interrupt(child)
pool._pool.apply_async(abs, (1,))
with suppress(OSError):  # of the interrupted write; Celery's consumer catches it, and then sees that it must stop
    while pool._pool is not None:
        next(loop)
print(sorted(child.exitcode for child in children))
"""


def test_only_the_child_with_half_of_a_task_is_killed() -> None:
    done = subprocess.run([sys.executable, "-c", PROGRAM], capture_output=True, text=True, timeout=240, check=False)
    assert (done.returncode, done.stdout) == (0, "[-9, 0]\n"), done.stderr
