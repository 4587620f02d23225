"""A site with keys cannot claim more weight than it joined with."""

import pytest

from quorate.infra.state_store.stream import SignedEntry
from tests.support.stage import Stage


@pytest.mark.parametrize(("claimed", "counted"), [(1e9, 3), (2, 2)])
def test_a_signed_update_weighs_at_most_the_described_images(claimed, counted):
    stage = Stage()
    loop, commit = stage.loop("one"), stage.commits.last()
    at_a_site = commit.descriptions[0].model_copy(update={"site": "clinic"})  # each client has 3 images
    loop.step()
    task = stage.task("ann")
    manifest = stage.world.works(task, "well")
    loop.state.commit = commit.model_copy(update={"descriptions": (at_a_site,)})
    loop.state.open[task.task_id] = loop.state.open[task.task_id].model_copy(update={"site": "clinic"})
    result = manifest.results[0].model_copy(update={"weight": float(claimed), "private": None})
    body, now = manifest.model_copy(update={"results": (result,)}).model_dump_json(), stage.world.clock.now()
    stage.world.stream.entries.append(SignedEntry("99-0", now, "manifest", body, "clinic"))
    loop.drain()
    assert [a.weight for a in loop.state.accepted.values()] == [counted]
