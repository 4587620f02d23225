"""Whole runs on the workers of `quorate up`, from the command line and from Python. The tests share one stack."""

from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path

import pytest
import yaml

import quorate as api
from quorate import Cancelled
from quorate.infra.local.local_servers import s3_program, valkey
from tests.stack.servers import needed, without_forks
from tests.support.api_experiments import experiment
from tests.support.stack_commands import ROOT, quorate, up
from tests.support.toys import paint


@dataclass(frozen=True)
class Pool:
    """`quorate up` with three forked workers. env: the settings that it writes."""

    folder: Path
    env: dict[str, str]

    def logs(self) -> str:
        return "".join(log.read_text() for log in self.folder.glob(".quorate/up/worker-*.log"))


@pytest.fixture(scope="module")
def pool(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Pool]:
    needed(valkey(), "Valkey"), needed(s3_program(), "MinIO")
    folder = tmp_path_factory.mktemp("pool") / "up"
    with up(folder, workers=3) as env:
        yield Pool(folder, env)


@pytest.fixture
def synchronous(tmp_path: Path) -> str:
    """All clients, every version, on drawn images and the bundled CLIP; drawn anew, so workers share no past."""
    asked = yaml.safe_load((ROOT / "experiments/synchronous.yaml").read_text())
    asked["data"]["params"]["per_class"] = 5
    path = tmp_path / "synchronous.yaml"
    path.write_text(yaml.safe_dump(asked))
    return str(path)


def test_one_process_a_spawned_worker_and_three_forked_end_in_the_same_bytes(
    pool: Pool, synchronous: str, tmp_path: Path
) -> None:
    alone = {"QUORATE_CACHE": str(tmp_path / "other cache")}
    embedded = quorate(synchronous, env=alone | {"OMP_NUM_THREADS": "2"}, cwd=tmp_path)  # a Python of its own
    with up(tmp_path / "up", workers=1, **without_forks(tmp_path)) as env:
        spawned = quorate(synchronous, env=env, cwd=tmp_path / "up")
    forked = quorate(synchronous, env=pool.env, cwd=pool.folder)
    assert embedded.version == 6
    for report in (spawned, forked):
        assert report.adapter_sha256 == embedded.adapter_sha256
        assert report.ledger == embedded.ledger
        assert report.accuracy == embedded.accuracy
        assert (report.bytes_up, report.bytes_down) == (embedded.bytes_up, embedded.bytes_down)

    several = (synchronous, "--name", "several", "--set", "rounds.clients_per_task=5")
    here, on_workers = quorate(*several, env=alone, cwd=tmp_path), quorate(*several, env=pool.env, cwd=pool.folder)
    assert (on_workers.adapter_sha256, on_workers.ledger) == (here.adapter_sha256, here.ledger)


def test_workers_encode_each_image_once_before_the_first_round(pool: Pool, tmp_path: Path) -> None:
    """A first run whose encoding takes much longer than a round loses no owner."""
    paint(tmp_path / "images", domains=("flat", "noisy"), per_class=100)  # 15 s for each owner
    asked = {
        "name": "slow",
        "data": {"params": {"root": "images"}, "partition": "by_domain"},
        "model": {"backbone": {"name": "tests.stack.plugins:SlowBackbone", "params": {"seed": 1}}},  # in no cache
        "method": "gda",
        "rounds": {"versions": 1, "in_flight": 2, "quorum": 2, "floor": 2, "deadline_s": 10, "retries": 0},
        "start_s": 30,  # a task then encodes 32 images, so that the workers are asked several times
    }
    (tmp_path / "slow.yaml").write_text(yaml.safe_dump(asked))
    report = quorate("slow.yaml", env=pool.env, cwd=tmp_path)
    assert [(entry.asked, entry.accepted) for entry in report.ledger.values()] == [(1, 1)] * 2
    assert report.encodes == 600


def stop_at_version_2(progress: api.Progress) -> None:
    if progress.version >= 2:
        raise Cancelled("enough")


def test_threads_and_a_stopped_run_end_as_in_one_process(
    pool: Pool, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    images = sorted(paint(tmp_path / "images").glob("flat/*/000.png"))
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("QUORATE_CACHE", str(tmp_path / "cache"))
    alone = api.run(experiment())
    for name, value in pool.env.items():
        monkeypatch.setenv(name, value)
    with ThreadPoolExecutor(2) as threads:
        results = list(threads.map(api.run, [experiment(), experiment()]))
    with pytest.raises(Cancelled, match="enough"):
        api.run(experiment(), name="stopped", callback=stop_at_version_2)
    results.append(api.run(experiment(), name="stopped"))
    assert sorted(result.name for result in results) == ["mine-2", "mine-3", "stopped"]
    for result in results:
        assert result.name in pool.logs()
        assert (result.predict_proba(images) == alone.predict_proba(images)).all()
