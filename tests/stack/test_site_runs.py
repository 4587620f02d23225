"""Whole runs with sites that have their own data. Real processes, as a user starts them."""

import re
import subprocess
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

import numpy as np
import pytest
import yaml
from safetensors.numpy import load

from tests.stack.servers import environment, settings
from tests.support.fork_server import start
from tests.support.product import S3, Commits, Redis, connect, wait_for
from tests.support.stack_commands import CLI, ROOT, WITHIN_S, quorate
from tests.support.toys import paint


@pytest.fixture
def sites(redis_server: Redis, s3_server: S3, tmp_path: Path) -> Iterator[dict[str, Path]]:
    """Two owners, each with a worker, images and a private folder that nobody else can see."""
    env = environment(redis_server, s3_server, tmp_path / "cache")
    env = {k: v for k, v in env.items() if "S3" not in k and "BLOBS" not in k} | {"PYTHONPATH": str(ROOT)}
    folders, children = {}, []
    for name, domains in (("clinic", ("flat", "noisy")), ("plant", ("striped",))):
        folder = folders[name] = tmp_path / f"secret-place-of-{name}"
        paint(folder / "images", domains=domains)
        described = {"data": {"name": "folder", "params": {"root": "images"}}, "private": "kept",
                     "plugins": ["tests.support.toys:ToyBackbone"],
                     "policy": {"protection": "none", "share_own_model": True}}  # fmt: skip
        (folder / "site.yaml").write_text(yaml.safe_dump(described))
        command = [*CLI, "worker", "--site", name, "--data", str(folder / "site.yaml")]
        children.append(start(f"site-{name}", command, tmp_path, env={**env, "QUORATE_CACHE": str(folder / "cache")}))
    for child in children:
        wait_for(lambda child=child: '"event": "ready"' in child.log.read_text(), child, WITHIN_S)  # type: ignore[misc]
    yield folders
    for child in children:
        child.stop()


def test_sites_take_part_and_neither_paths_nor_private_tensors_leave_them(
    sites: dict[str, Path], redis_server: Redis, s3_server: S3, tmp_path: Path
) -> None:
    rounds = {"versions": 3, "in_flight": 2, "quorum": 2, "floor": 2, "max_staleness": 0}
    asked = {"name": "owners", "sites": list(sites), "codec": {"name": "fp16"},
             "method": {"name": "perada", "params": {"distilled": 0}}, "rounds": rounds,
             "model": {"backbone": {"name": "tests.support.toys:ToyBackbone"}}}  # fmt: skip
    (tmp_path / "owners.yaml").write_text(yaml.safe_dump(asked))
    env = environment(redis_server, s3_server, tmp_path / "cache")
    with spying(redis_server) as seen:
        report = quorate("owners.yaml", env=env, cwd=tmp_path)
    assert {c: (s.asked, s.accepted) for c, s in report.ledger.items()} == {"clinic": (3, 3), "plant": (3, 3)}
    assert set(report.accuracy.final) == {"clinic", "plant"}

    runtime = connect(settings(redis_server, s3_server, tmp_path / "cache"))
    objects = {key: runtime.blobs.read(key, limit=10**9) for key in runtime.blobs.keys("runs/owners/")}
    commit = Commits("owners", runtime.blobs).last()
    assert commit is not None and {b.key.partition(":")[0] for b in commit.private.values()} == {"private"}
    traffic = b"".join([*objects.values(), *seen()])
    assert b"owners" in traffic and b"train" in traffic, "the spy sees what travels"
    for name, folder in sites.items():
        assert str(folder).encode() not in traffic and b"secret-place" not in traffic
        kept = sorted((folder / "kept" / "owners" / name).glob("*.safetensors"))
        assert kept, "the codec's residual and the personal adapter are the site's private state"
        for path in kept:
            for tensor in load(path.read_bytes()).values():
                assert np.abs(tensor).sum() > 0
                assert tensor.tobytes() not in traffic
    assert not [key for key in objects if "/private/" in key]


def test_sites_that_share_their_own_models_answer_all_three_questions(
    sites: dict[str, Path], redis_server: Redis, s3_server: S3, tmp_path: Path
) -> None:
    rounds = {"versions": 2, "in_flight": 2, "quorum": 2, "floor": 2}
    asked = {"name": "sharing", "sites": list(sites), "method": "logistic", "rounds": rounds,
             "model": {"backbone": {"name": "tests.support.toys:ToyBackbone"}}}  # fmt: skip
    (tmp_path / "sharing.yaml").write_text(yaml.safe_dump(asked))
    benefit = quorate(
        "sharing.yaml", env=environment(redis_server, s3_server, tmp_path / "cache"), cwd=tmp_path
    ).benefit
    for question in (benefit.own_images, benefit.equal_classes, benefit.other_owners):
        assert set(question.owners) == {"clinic", "plant"}


@contextmanager
def spying(server: Redis) -> Iterator[Callable[[], list[bytes]]]:
    """Everything that any client says to the server while the block runs (MONITOR)."""
    path = re.sub(r"\?.*", "", server.url.removeprefix("unix://"))
    out = Path(path).with_suffix(".monitor")
    code = (
        "import socket, sys; s = socket.socket(socket.AF_UNIX); s.connect(sys.argv[1]); s.sendall(b'MONITOR\\r\\n')\n"
    )
    code += "f = open(sys.argv[2], 'wb', 0)\nwhile data := s.recv(1 << 20): f.write(data)"
    spy = subprocess.Popen([sys.executable, "-c", code, path, str(out)])
    try:
        while not out.exists() or not out.read_bytes().startswith(b"+OK"):
            assert spy.poll() is None
        yield lambda: [out.read_bytes()]
    finally:
        spy.kill()
        spy.wait()
