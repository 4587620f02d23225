"""What the engine tells the journal and its watchers about the budget and about late sites."""

import pytest

from quorate.orchestrator.engine.core.groups import Roster
from quorate.orchestrator.engine.effects.protected_rounds import ProtectedRounds
from quorate.orchestrator.engine.effects.registration import sites_joined_later
from quorate.plugin import State
from tests.support.contexts import context_of
from tests.support.product import ALL, Commits, Description, FileBlobs, Split, plan
from tests.support.states import commit_of
from tests.support.toys import experiment


def described(site, clients=(), held_out=()):
    clients, held_out = dict.fromkeys(clients, Split(train=9)), dict.fromkeys(held_out, Split(train=0))
    return Description(site=site, clients=clients, held_out=held_out, classes=("a", "b"), fingerprint="f")


@pytest.mark.parametrize(("merged", "paid"), [(1, 1), (3, 3), (7, 6)])
def test_an_image_pays_for_every_version_up_to_the_budget_even_if_no_update_was_counted(tmp_path, merged, paid):
    privacy = {"epsilon": 8, "unit": "image", "participations": 6}
    made = plan(experiment(method={"name": "logistic"}, privacy=privacy))
    context = context_of(made, Commits("r", FileBlobs(tmp_path / "blobs")), tmp_path / "state")
    context.model = State({ALL: {}})
    context.state.roster = Roster.of([described("north", ["north"])], {}, ())
    context.state.version = merged - 1
    assert ProtectedRounds(context).facts()["privacy"]["participations"] == paid


def test_only_a_site_with_new_owners_has_joined_later():
    first, late = described("east", ["east"]), described("north", ["north"])
    last = commit_of([described(None), first, late, described("south", held_out=["south"])], version=3)
    assert [event.facts["site"] for event in sites_joined_later({"east"}, last)] == ["north", "south"]
