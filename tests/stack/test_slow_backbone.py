"""A first run whose encoding takes much longer than a round loses no owner."""

from pathlib import Path

import pytest
import yaml

from quorate.infra.local.local_servers import s3_program, valkey
from tests.stack.servers import needed
from tests.support.stack_commands import quorate, up
from tests.support.toys import paint

pytestmark = pytest.mark.stack


def test_workers_encode_each_image_once_before_the_first_round(tmp_path: Path) -> None:
    needed(valkey(), "Valkey"), needed(s3_program(), "MinIO")
    paint(tmp_path / "images", domains=("flat", "noisy"), per_class=100)  # 15 s for each owner
    experiment = {
        "name": "slow",
        "data": {"params": {"root": "images"}, "partition": "by_domain"},
        "model": "tests.stack.plugins:SlowBackbone",
        "method": "gda",
        "rounds": {"versions": 1, "in_flight": 2, "quorum": 2, "floor": 2, "deadline_s": 10, "retries": 0},
        "start_s": 30,  # a task then encodes 32 images, so that the workers are asked several times
    }
    (tmp_path / "slow.yaml").write_text(yaml.safe_dump(experiment))
    with up(tmp_path / "up", workers=2) as env:
        report = quorate("slow.yaml", env=env, cwd=tmp_path)
    assert [(entry.asked, entry.accepted) for entry in report.ledger.values()] == [(1, 1)] * 2
    assert report.encodes == 600
