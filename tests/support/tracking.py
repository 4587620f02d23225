"""Images for runs that report, and what MLflow has recorded of such a run."""

import pytest

from quorate.orchestrator.monitoring import mlflow
from tests.support.toys import paint


@pytest.fixture(scope="module")
def images(tmp_path_factory):
    root = tmp_path_factory.mktemp("reports")
    with pytest.MonkeyPatch.context() as patch:
        patch.chdir(root)
        patch.setenv("QUORATE_CACHE", str(root / "cache"))
        for variable, value in (mlflow.DEFAULTS | {"MLFLOW_ALLOW_FILE_STORE": "true"}).items():
            patch.setenv(variable, value)
        yield paint(root / "images")


def tracked(uri):
    from mlflow import MlflowClient

    client = MlflowClient(uri)
    (run,) = client.search_runs([client.get_experiment_by_name("toy").experiment_id])
    return run, lambda key: [(m.step, m.value) for m in client.get_metric_history(run.info.run_id, key)]
