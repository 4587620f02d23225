"""A valid message of each kind."""

from quorate.schemas.messages import (
    BlobRef,
    ClientResult,
    ClientSlot,
    Grant,
    Manifest,
    Ref,
    Task,
    TaskFailure,
    UploadTarget,
)

SECRET = "X-Amz-Signature=5ec2e7"
BLOB = BlobRef(key="runs/r/model", sha256="ab" * 32, size=7)


def make_grant(method: str = "GET") -> Grant:
    return Grant.model_validate({"url": f"http://store/key?{SECRET}", "method": method, "expires": 9.0})


REF = Ref(blob=BLOB, grant=make_grant())
OUTLET = UploadTarget(key="runs/r/out", put=make_grant("PUT"), get=make_grant())
TASK = Task(
    run="r",
    task_id="v7-client-3-9",
    kind="train",
    base=7,
    clients=(ClientSlot(client="client-3", private=REF, outputs={"update": OUTLET, "private": OUTLET}),),
    setting=REF,
    inputs={"model": REF},
    seed=0,
    deadline_s=60.0,
)
MANIFEST = Manifest(
    run="r",
    task_id="v7-client-3-9",
    attempt=1,
    worker="w",
    results=(ClientResult(client="client-3", update=BLOB, weight=3.0, metrics={"loss": 0.5}),),
    seconds=0.2,
)
FAILURE = TaskFailure(run="r", task_id="v7-client-3-9", attempt=1, code="infra", message="the store is away")
SETTING = Ref(blob=BlobRef(key="k", sha256="0" * 64, size=1))
DESCRIBE_TASK = Task(run="r", task_id="t", kind="describe", base=0, deadline_s=1, setting=SETTING, seed=0)
