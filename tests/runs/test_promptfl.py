"""PromptFL in a whole run."""

from pathlib import Path

from tests.support.embedded import run
from tests.support.toys import experiment, paint


def test_images_pass_the_backbone_once_however_often_a_prompt_is_trained(tmp_path: Path) -> None:
    # 3 domains of 3 classes of 5 images; the 9 of one client are trained on in 2 versions of 3 epochs.
    images = paint(tmp_path / "images", per_class=5)
    method = {"name": "promptfl", "params": {"epochs": 3}}
    rounds = {"versions": 2, "in_flight": 2, "quorum": 2, "floor": 2, "max_staleness": 0}
    asked = experiment(images, method=method, model={"backbone": {"name": "tiny"}}, rounds=rounds)
    first, second = (run(asked, tmp_path, name=name) for name in ("one", "two"))
    assert (first.report.version, first.report.encodes, second.report.encodes) == (2, 45, 0)
    assert first.report.adapter_sha256 == second.report.adapter_sha256
