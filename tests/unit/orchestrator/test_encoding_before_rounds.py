"""Encoding that takes longer than a round. tests/stack/test_pool_runs.py has real workers."""

from collections import Counter
from pathlib import Path

import pytest

from quorate.orchestrator.engine.effects.encoding import IMAGES_PER_TASK, MOST_PUBLIC, TASKS, Batches
from quorate.plugin import Method
from tests.support.product import Description, Manifest, OpenTask, Split
from tests.support.worker_bench import Bench


def with_images(site: str | None, images: int) -> Description:
    return Description.model_construct(site=site, clients={"owner": Split(train=images)}, held_out={})


def encode_images(descriptions, ask, **what):
    batches = Batches(descriptions, **what)
    while batches.allowance:
        batches.take(ask(batches.next_tasks(0.0)))


def test_a_site_is_asked_while_it_makes_progress_that_its_images_explain() -> None:
    left, asked = {"working": TASKS + 1, "endless": 10**9, "old": 0, "silent": 0}, Counter[str]()

    def answer(site: str) -> Manifest | str:
        left[site] -= 1
        return "unknown kind of task" if site == "old" else Manifest.model_construct(encodes=int(left[site] >= 0))

    def ask(tasks: list[OpenTask]) -> dict[str, Manifest | str]:
        asked.update({str(task.site) for task in tasks})
        return {task.task_id: answer(str(task.site)) for task in tasks if task.site != "silent"}

    images = TASKS * IMAGES_PER_TASK
    encode_images([with_images(site, images) for site in left], ask)
    assert asked == {"working": 3, "endless": images, "old": 1, "silent": 1}


def test_a_small_site_gets_few_tasks() -> None:
    images = {"empty": 0, "small": IMAGES_PER_TASK + 1, "large": 10**6, None: 1}
    tasks = Batches(with_images(site, count) for site, count in images.items()).next_tasks(0.0)
    assert Counter(task.site for task in tasks) == {"empty": 1, "small": 2, "large": TASKS, None: TASKS}


@pytest.mark.parametrize(
    ("method", "calls"), [({"name": "fedavg", "params": {"adapter": "lora"}}, 1), ({"name": "fedavg"}, 0)]
)
def test_a_worker_builds_a_model_in_the_tower_before_the_rounds(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, method: object, calls: int
) -> None:
    built: list[object] = []
    monkeypatch.setattr(Method, "init", lambda self, setting: built.append(setting))
    bench = Bench(tmp_path, method=method)
    assert bench.do(bench.office.task("encode", "first")).encodes and not built
    assert not bench.do(bench.office.task("encode", "second")).encodes
    assert len(built) == calls


def test_the_pool_is_asked_for_public_images_and_each_image_counts_again_for_its_captions() -> None:
    asked = Counter[str | None]()

    def ask(tasks: list[OpenTask]) -> dict[str, Manifest | str]:
        asked.update({task.site for task in tasks})
        return {task.task_id: Manifest.model_construct(encodes=1 if task.site else MOST_PUBLIC // 4) for task in tasks}

    images = TASKS * IMAGES_PER_TASK
    encode_images([with_images("endless", images)], ask, has_captions=True, has_public=True)
    assert asked == {"endless": 2 * images, None: 4}
