"""Sites at the level `masks`, enrolled with the key holder of their federation."""

import yaml

from quorate.protection.key_holder import KeyHolder
from quorate.schemas.experiment import Data
from quorate.workers.governance.ledger import Ledger
from tests.support.four_sites import FOUR
from tests.support.site_federation import command
from tests.support.toys import paint

MASKS = {"protection": "masks"}


def enrolment(root, *owners):
    """The lines for the site.yaml of a site with these owners."""
    holder = KeyHolder(root / "key-holder")
    return {"key_holder": {"public_key": holder.public_key(), "tokens": holder.enrol(owners)}}


def enrolled(root, names, demanding=None):
    """`Federation.settings` for sites that are all enrolled. demanding: those at `masks`, by default all."""
    policies = {name: {"policy": MASKS} for name in (names if demanding is None else demanding)}
    return {name: enrolment(root, name) | policies.get(name, {}) for name in names}


def demand_masks(sites, name):
    """Put one of the `four_sites` at that level, with enough images of each class. That needs all to be enrolled."""
    images = paint(sites.root / "larger", domains=FOUR) / name
    sites.settings = enrolled(sites.root, FOUR, demanding=[name])
    sites.settings[name]["data"] = Data(params={"root": str(images)})


def sent(sites, name, what, run=None):
    """These lines of a site's ledger."""
    records = Ledger(sites.root / name).records(lambda _: None)
    return [record for record in records if record.what == what and run in (None, record.run)]


def approve(sites, name, *words, typed=None):
    """Return what `quorate approve` prints at a site, in one line."""
    file = sites.root / f"{name}.yaml"
    data = {"params": {"root": str(sites.images / name)}}
    file.write_text(yaml.safe_dump({"data": data, "private": name} | sites.settings[name]))
    done = command("approve", *words, "--data", str(file), typed=typed)
    assert done.exit_code == 0, done.output
    return " ".join(done.output.split())
