"""What MLflow shows of a run that is interrupted and goes on."""

import pytest

import quorate
from quorate import ConfigError
from quorate.orchestrator.monitoring import mlflow
from tests.support.product import read_journal
from tests.support.small_runs import small
from tests.support.tracking import images, tracked

__all__ = ["images"]


def stop(progress):
    if progress.version:
        raise InterruptedError


def test_status_and_parameters_follow_the_run(images, tmp_path, monkeypatch):
    monkeypatch.setenv("QUORATE_MLFLOW", uri := (tmp_path / "mlruns").as_uri())
    with pytest.raises(InterruptedError):
        quorate.run(small(images), name="stopped", callback=stop, verbose=False)
    assert tracked(uri)[0].info.status == "KILLED"
    result = quorate.run(small(images), name="stopped", rounds={"versions": 5}, verbose=False)
    run, _ = tracked(uri)
    assert (run.info.status, run.data.tags["rounds.versions"]) == ("FINISHED", "5")
    assert "method.params.lr" in run.data.params
    mlflow.MlflowRun(uri, "stopped").client.delete_experiment(run.info.experiment_id)
    with pytest.raises(ConfigError, match="is deleted; restore it"):
        mlflow.write(read_journal(result.folder), uri, "stopped")
