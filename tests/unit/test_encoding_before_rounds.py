"""When the loop stops asking a site to encode its images."""

from collections import Counter

from quorate.infra.clock import VirtualClock
from quorate.orchestrator.engine.encoding import TASKS, encode_images
from quorate.schemas.messages import Description, Manifest, Split
from quorate.schemas.run_records import OpenTask


def test_a_site_is_asked_while_it_makes_progress_that_its_images_explain() -> None:
    left, asked = {"working": TASKS + 1, "endless": 10**9, "old": 0, "silent": 0}, Counter[str]()

    def answer(site: str) -> Manifest | str:
        left[site] -= 1
        return "unknown kind of task" if site == "old" else Manifest.model_construct(encodes=int(left[site] >= 0))

    def ask(tasks: list[OpenTask]) -> dict[str, Manifest | str]:
        asked.update({str(task.site) for task in tasks})
        return {task.task_id: answer(str(task.site)) for task in tasks if task.site != "silent"}

    sites = [Description.model_construct(site=site, clients={site: Split(train=20)}, held_out={}) for site in left]
    encode_images(sites, ask, VirtualClock())
    assert asked == {"working": 3, "endless": 20, "old": 1, "silent": 1}
