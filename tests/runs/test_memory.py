"""What a run holds for each image besides its feature."""

import os
import platform
import subprocess
import sys
import tracemalloc
import weakref
from contextlib import nullcontext
from dataclasses import replace
from pathlib import Path

import numpy as np
import pytest
import torch
from torch.utils._python_dispatch import TorchDispatchMode

from quorate.data.feature_cache.sqlite_store import SqliteStore
from quorate.data.image_contents import ImageTracker
from quorate.data.image_list_cache import ImageListCache
from quorate.data.path_list import PathList
from quorate.data.splitting.owners import owners_of
from quorate.learning.linear import admm
from quorate.learning.linear.own_model import fit_alone
from quorate.learning.methods import logistic
from quorate.plugin import Examples, Images
from quorate.workers.execution import worker
from tests.support import toys
from tests.support.embedded import run
from tests.support.product import ALL, Data
from tests.support.small_runs import SYNC, small

needs_glibc = pytest.mark.skipif(platform.libc_ver()[0] != "glibc", reason="it is about Linux and glibc")

FREE_A_BLOCK = """
import resource, sys
from quorate.workers.execution.freed_memory import returning_freed_memory

def resident(): return int(open("/proc/self/statm").read().split()[1]) * resource.getpagesize()

bytearray(30 * 2**20)  # from now on glibc keeps smaller blocks
with returning_freed_memory(int(sys.argv[1])):
    before = resident()
    bytearray(b"x") * 2**24
    print(round((resident() - before) / 2**24))
"""


class Copies(TorchDispatchMode):
    """Counts the most tensors of at least some size that torch has made and that exist at the same time."""

    def __init__(self, numbers, given):
        super().__init__()
        self.numbers, self.most, self.alive = numbers, 0, weakref.WeakSet()
        self.given = given.untyped_storage()

    def __torch_dispatch__(self, function, types, args=(), kwargs=None):
        result = function(*args, **kwargs or {})
        if isinstance(result, torch.Tensor) and result.untyped_storage().nbytes() >= 4 * self.numbers:
            self.alive.add(result.untyped_storage())
            self.most = max(self.most, len(self.alive) - (self.given in self.alive))
        return result


def drawn(count):
    generator = torch.Generator().manual_seed(count)
    return Examples(torch.randn(count, 64, generator=generator), torch.arange(count) % 3)


def test_a_worker_keeps_less_than_450_bytes_for_each_listed_image(tmp_path):
    count, lists = 4000, ImageListCache(tmp_path)
    paths = tuple(Path(f"/data/images/boat/{i:06}.png") for i in range(count))
    stamps = tuple(f"{i:08} 123456 {10**18} {10**18}" for i in range(count))
    listed = Images(paths, np.zeros(count, np.int64), ("all",) * count, ("boat",))
    lists.get("run", lambda: replace(listed, contents=tuple(s[:8] for s in stamps), stamps=stamps), refresh=True)
    owners_of(listed, Data(), seed=0)  # imports what it needs
    tracemalloc.start()
    try:
        images = lists.load("run")
        owners, _tracker = owners_of(images, Data(), seed=0), ImageTracker(images, lambda: images)
        kept = tracemalloc.get_traced_memory()[0]
    finally:
        tracemalloc.stop()
    assert owners.find("client-0").images.paths == paths
    assert kept / count < 450


def test_a_path_list_acts_like_a_tuple_of_paths():
    paths = (Path("a/1.png"), Path("/b/2.png"), Path("3.png"))
    same, extended = PathList(PathList(paths[:1]), map(str, paths[1:])), []
    extended += same
    assert same == paths == PathList(paths) != same[1:] == paths[1:] and extended == list(paths)
    assert (same[-1], len(same), hash(same), repr(same)) == (paths[-1], 3, hash(paths), repr(paths))
    assert same + same == paths + same == same + paths == 2 * paths


@needs_glibc
def test_a_large_cache_file_is_not_mapped_whole(tmp_path):
    store = SqliteStore(tmp_path / "features.sqlite", durable=False)
    keys = store.write({str(i): bytes(2**20) for i in range(12)})
    with store.reading() as read:
        assert read(keys, 2**20) == keys
        (line,) = [line for line in Path("/proc/self/maps").read_text().splitlines() if str(store.path) in line]
    start, end = (int(address, 16) for address in line.split()[0].split("-"))
    assert end - start <= 2**22


def test_logistic_makes_no_copy_of_all_features_and_sends_the_same(monkeypatch):
    setting = replace(toys.setting(), texts=torch.eye(3, 64), dim=64)
    method = logistic.Logistic(logistic.Logistic.Params())
    client = toys.client(setting, "c", method.init(setting).tensors[ALL], train=drawn(1000), val=drawn(250))
    whole = method.train(client)
    monkeypatch.setattr(admm, "CHUNK", 99)
    with Copies(client.train.x.numel(), client.train.x) as copies:
        chunked = method.train(client)
    assert copies.most == 0
    torch.testing.assert_close(chunked.private, whole.private, atol=1e-4, rtol=1e-4)
    torch.testing.assert_close(chunked.tensors, whole.tensors, atol=1e-2, rtol=1e-4)


def test_an_own_model_is_fitted_with_two_copies_of_the_features():
    train, val = drawn(1000), drawn(100)
    with Copies(train.x.numel(), train.x) as copies:
        fit_alone(train, val, torch.zeros(3, 64))
    assert copies.most == 2


@needs_glibc
@pytest.mark.parametrize(("images", "blocks"), [(100, 1), (10_000, 0)])
def test_only_the_copies_of_a_large_owner_go_back_to_the_system(images, blocks):
    env = {name: value for name, value in os.environ.items() if name != "GLIBC_TUNABLES"}
    assert int(subprocess.check_output([sys.executable, "-c", FREE_A_BLOCK, str(images)], env=env)) == blocks


@pytest.mark.parametrize(("method", "sizes"), [("logistic", {15, 30}), ("fedclip", {0, 30})])
def test_tasks_of_many_small_steps_keep_their_freed_memory(tmp_path, monkeypatch, method, sizes):
    seen = set()
    monkeypatch.setattr(worker, "returning_freed_memory", lambda images: nullcontext(seen.add(images)))
    run(small(toys.paint(tmp_path / "images"), method={"name": method}, rounds=SYNC | {"versions": 1}), tmp_path)
    assert seen == sizes
