"""When a site knows that a run has reached its end."""

from datetime import UTC, datetime

import pytest

from quorate.schemas.site_records import SentRecord
from quorate.schemas.withdrawals import final_line, state_line
from quorate.workers.governance import run_states
from quorate.workers.governance._run_files import has_reached_end
from tests.support.product import KeptResults


@pytest.mark.parametrize(("final", "has_ended"), [(3, True), (4, False)])
def test_the_notice_of_the_last_version_counts_even_if_the_site_has_trained_from_it(tmp_path, final, has_ended):
    (folder := KeptResults(tmp_path).folder / "r").mkdir(parents=True)
    (folder / "3-all.safetensors").touch()
    (tmp_path / run_states.FILE).write_text(final_line("r", final) + state_line("r", "finished"))
    trained = SentRecord.model_construct(time=datetime.now(UTC), run="r", kind="train", version=3)
    assert has_reached_end(tmp_path, "r", [trained]) is has_ended
