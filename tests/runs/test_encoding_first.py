"""All that the rounds read from frozen towers is encoded before them: captions, other backbones, public images."""

import shutil
from collections import Counter
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

import quorate
from quorate.data.encoding import features
from quorate.infra.queues.bus import POOL
from quorate.orchestrator.engine.core.rules import Rules
from quorate.orchestrator.engine.core.site_status import ABSENT_S
from quorate.orchestrator.engine.effects.context import Context
from quorate.schemas.messages import STARTING
from quorate.workers.execution import cache_filler, targets
from quorate.workers.execution.worker import Worker
from tests.support.hospitals import BACKBONE, Federation, Trouble, federated, painted
from tests.support.policies import site_data
from tests.support.product import Data, Site, Task
from tests.support.toys import ToyBackbone, experiment, paint, table
from tests.support.worker_bench import Bench

OTHER = {"name": BACKBONE, "params": {"seed": 1}}
Encoded = Counter[tuple[str, str, int]]
"""Rows by the kind of task, `images` or `texts`, and the seed of the backbone."""


def rules_of_real_pool(context: Context, usual: Callable[[Context], Rules] = Context.rules_for_start) -> Rules:
    """A simulation in this process would not encode first."""
    rules = usual(context)
    return rules if rules.sites else replace(rules, is_instant=False)


@pytest.fixture
def encoded(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Encoded:
    """Counts what passes the towers. Runs encode first, as on a real clock, and one chunk of four in each task."""
    counts, kinds, handle = Encoded(), ["none"], Worker.handle

    def handle_noting_kind(worker: Worker, text: str) -> None:
        kinds.append(Task.model_validate_json(text).kind)
        handle(worker, text)

    def counting(what: str) -> Callable[[ToyBackbone, Any], Any]:
        encode = getattr(ToyBackbone, f"encode_{what}")

        def count(backbone: ToyBackbone, rows: Any) -> Any:
            counts[kinds[-1], what, backbone.seed] += len(rows)
            return encode(backbone, rows)

        return count

    monkeypatch.setattr(Worker, "handle", handle_noting_kind)
    for what in ("images", "texts"):
        monkeypatch.setattr(ToyBackbone, f"encode_{what}", counting(what))
    monkeypatch.setattr(Context, "rules_for_start", rules_of_real_pool)
    monkeypatch.setattr(cache_filler, "SHARE", 0)
    monkeypatch.setattr(features, "MAX_CHUNK", 4)
    monkeypatch.setattr(targets, "CHUNK", 4)
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("QUORATE_CACHE", str(tmp_path / "cache"))
    return counts


def make_slow(monkeypatch: pytest.MonkeyPatch, seed: int) -> None:
    monkeypatch.setattr(ToyBackbone, "is_slow", property(lambda backbone: backbone.seed == seed), raising=False)


def captioned(root: Path) -> dict[str, Any]:
    """45 images, each with a caption of its own."""
    file = table(paint(root, per_class=5), caption=lambda n: f"picture {n}")
    return {"name": "csv", "params": {"file": str(file), "columns": {"caption": "caption"}}}


def public(root: Path) -> dict[str, Any]:
    """Six images. The fourth domain is painted like none of the clients'."""
    return {"name": "folder", "params": {"root": str(paint(root, domains=tuple("abcd"), per_class=2) / "d")}}


def run(**document: Any) -> None:
    rounds = {"versions": 2, "in_flight": 2, "quorum": 2, "floor": 2}
    result = quorate.run({"name": "r", "model": BACKBONE, "rounds": rounds} | document, verbose=False)
    assert result.details.status == "finished"


def in_rounds(encoded: Encoded) -> dict[tuple[str, str, int], int]:
    return {key: count for key, count in encoded.items() if key[0] not in (*STARTING, "none")}


def test_no_round_encodes_a_caption(encoded: Encoded, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    make_slow(monkeypatch, 0)
    run(data=captioned(tmp_path / "images") | {"partition": "by_domain"}, objective="captions", method="fedavg")
    assert not in_rounds(encoded)
    assert encoded["encode", "images", 0] == encoded["encode", "texts", 0] == 45


@pytest.mark.parametrize(("method", "slow"), [("feddf", 0), ("feddf", 1), ("fedmd", 1)])
def test_each_image_is_encoded_first_and_only_by_the_backbones_that_it_needs(
    encoded: Encoded, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, method: str, slow: int
) -> None:
    make_slow(monkeypatch, slow)
    images = {"root": str(paint(tmp_path / "images", per_class=5))}
    adapters = {"all": {}, "other": {"backbone": OTHER, "clients": ["noisy-0"]}}
    params = {"steps": 1} if method == "feddf" else {"images": 2, "side": 8, "digest_epochs": 1}
    run(
        data={"params": images, "hold_out": ["striped"], "partition": "by_domain"},
        public=public(tmp_path / "public"),
        method={"name": method, "params": {"adapters": adapters, **params}},
    )
    # FedMD sends two public images as pixels with each version, and each client encodes them.
    sent = {("train", "images", seed): 2 + 2 for seed in (0, 1)} if method == "fedmd" else {}
    assert in_rounds(encoded) == sent
    assert encoded["encode", "images", 0] == 15 + 15 + 6  # flat-0, the held-out owner, the public images
    assert encoded["encode", "images", 1] == (15 + 6 if method == "feddf" else 15)


def test_in_a_run_with_sites_the_pool_encodes_the_public_images_and_no_site_does(
    encoded: Encoded, tmp_path: Path
) -> None:
    changes = {"data": None, "sites": ["east"], "method": {"name": "feddf"}, "public": public(tmp_path / "public")}
    pool = Bench(tmp_path, "pool", **changes)
    data = site_data(data=Data(params={"root": str(tmp_path / "images" / "flat")}), plugins=(BACKBONE,))
    east = Bench(tmp_path, "east", Site("east", data), **changes)
    for bench, images in ((pool, 6), (east, 30)):
        assert sum(bench.do(bench.office.task("encode", f"t{n}")).encodes for n in range(10)) == images


def test_sites_wait_only_briefly_for_a_pool_without_workers(
    encoded: Encoded, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    make_slow(monkeypatch, 0)
    made = federated({"versions": 1}, method="feddf", public=public(tmp_path / "public"))
    federation = Federation(tmp_path, painted(tmp_path / "images"), [Trouble(POOL, "encode")])
    first = next(event for event in federation.run(made).events if event.event == "asked")
    assert ABSENT_S <= first.at < 2 * ABSENT_S < made.start_s


def test_missing_public_images_do_not_keep_the_others_from_being_encoded(encoded: Encoded, tmp_path: Path) -> None:
    bench = Bench(tmp_path, method={"name": "feddf"}, public=public(tmp_path / "public"))
    shutil.rmtree(tmp_path / "public")
    assert sum(bench.do(bench.office.task("encode", f"t{n}")).encodes for n in range(30)) == 90


def test_a_late_site_encodes_its_captions_before_it_joins_and_asks_for_more_time(
    encoded: Encoded, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    make_slow(monkeypatch, 0)
    monkeypatch.setattr(cache_filler, "LATE_SHARE", 0)
    monkeypatch.setattr(cache_filler, "LAST_SHARE", 0)
    data = site_data(data=Data(**captioned(tmp_path / "images")), plugins=(BACKBONE,))
    bench = Bench(tmp_path, site=Site("elsewhere", data), objective="captions", method={"name": "fedavg"})
    texts = []
    for attempt in range(1, 24):  # twelve chunks of images and twelve of captions; one attempt has one of each
        author, _ = bench.say(bench.office.task("describe", "t", attempt=attempt))
        texts.append(encoded["describe", "texts", 0])
    assert author == "manifest" and texts[-12:] == [*range(4, 45, 4), 45]


def test_a_late_site_encodes_with_the_backbone_of_its_own_adapter(
    encoded: Encoded, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    make_slow(monkeypatch, 1)
    data = site_data(data=Data(params={"root": str(paint(tmp_path / "images") / "flat")}), plugins=(BACKBONE,))
    adapters = {"all": {}, "other": {"backbone": OTHER, "clients": ["elsewhere"]}}
    bench = Bench(tmp_path, site=Site("elsewhere", data), method={"name": "fedmd", "params": {"adapters": adapters}})
    bench.do(bench.office.task("describe", "t"))
    assert (encoded["describe", "images", 0], encoded["describe", "images", 1]) == (0, 30)


def test_in_one_process_no_deadline_ends_the_encoding(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("QUORATE_CACHE", str(tmp_path / "cache"))
    rounds = {"versions": 1, "floor": 2, "deadline_s": 0.01, "grace_s": 0}
    slow = experiment(paint(tmp_path / "images", per_class=3), model="tests.stack.plugins:SlowBackbone", rounds=rounds)
    assert [row["accepted"] for row in quorate.run(slow, start_s=0.01, verbose=False).clients] == [1, 1]
