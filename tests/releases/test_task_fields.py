"""`ClientTask(keep=)` and `TaskOutput.exact` work as in release 0.9."""

from functools import partial

from quorate.compute.device import CPU
from quorate.workers.execution import worker
from quorate.workers.execution.client_tasks import ClientTask
from quorate.workers.execution.worker import TaskOutput
from tests.support.site_federation import site_in
from tests.support.worker_bench import Bench


def test_keep_and_exact_have_the_scores_that_stay_at_the_site(tmp_path, monkeypatch):
    kept = []
    monkeypatch.setattr(worker, "ClientTask", partial(ClientTask, keep=kept.extend))
    bench = Bench(tmp_path, site=site_in(tmp_path, policy={"per_class": False}))
    task = bench.office.task("evaluate", "e", ["north"], model=bench.model())
    (sent,), (exact,) = bench.do(task).results, kept
    assert exact.predictions and not sent.predictions
    kept.clear()
    assert bench.worker._execute(task).exact == tuple(kept) != ()


def test_the_fields_of_an_output_keep_their_order():
    assert TaskOutput((), {}, 0, CPU, (), "inner") == TaskOutput(exact=(), image_variant="inner")
