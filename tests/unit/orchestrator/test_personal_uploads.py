"""Which tasks may upload a personal model."""

import pytest

from quorate.infra.queues.bus import LocalBus
from quorate.orchestrator.engine.effects.publisher import Publisher
from tests.support.product import FileBlobs, OpenTask
from tests.support.states import BLOB
from tests.support.toys import experiment


@pytest.mark.parametrize(
    ("personal", "site", "uploads"), [(True, None, {"private"}), (True, "north", set()), (False, None, set())]
)
def test_an_evaluation_uploads_personal_models_only_from_the_pool_and_if_asked(tmp_path, personal, site, uploads):
    asked = experiment()
    asked = asked.model_copy(update={"evaluate": asked.evaluate.model_copy(update={"personal": personal})})
    publisher = Publisher("r", asked, FileBlobs(tmp_path), LocalBus(lambda task: None))
    task = OpenTask(task_id="v1-scores", kind="evaluate", base=1, clients=("north",), site=site, asked_at=0.0)
    (slot,) = publisher.message(task, BLOB, BLOB).clients
    assert set(slot.outputs) == uploads
