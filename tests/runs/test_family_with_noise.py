"""FedCLIP's family learns at sites that have the default level, and the sites pay no more than the run's epsilon."""

from pathlib import Path
from statistics import fmean

import pytest

from quorate.schemas.errors import Conflicts
from tests.support.embedded import run
from tests.support.product import KeptResults, Ledger
from tests.support.site_federation import DOMAINS, Federation, ledger_of
from tests.support.toys import COLOURS, experiment, paint

NAMES = dict(zip(COLOURS, ("two", "three", "one"), strict=True))
"""The toy backbone knows nothing of these classes."""

FAMILY = {
    **{
        name: {"method": {"name": name}}
        for name in ("fedclip", "tripleplay", "licfl", "fedlalr", "fedins", "user_centric")
    },
    **{name: {"method": {"name": name}, "public": True} for name in ("perada", "feddf", "fedmd")},
    "pfedmac": {"method": {"name": "pfedmac", "params": {"outer_steps": 2, "inner_steps": 2}}},
    "cvlc": {"method": {"name": "fedavg"}, "codec": {"name": "cvlc"}},
    "adafl": {
        "method": {"name": "fedavg"},
        "selector": {"name": "adafl", "params": {"start": 0.5, "end": 1, "over": 8}},
    },
}


@pytest.fixture(scope="module")
def cache(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return tmp_path_factory.mktemp("cache")


def federation(root: Path, cache: Path) -> Federation:
    (root / "cache").symlink_to(cache)
    for site, domain in DOMAINS.items():
        images = paint(root / site / "images", domains=(domain,), per_class=60) / domain
        for colour, name in NAMES.items():
            (images / colour).rename(images / name)
    return Federation(root, {"policy": {"protection": "noise"}, "classes": list(NAMES.values())})


def accuracy_at(site: Path, version: int) -> float:
    kept = KeptResults(site / "private").read("r", version).values()
    return fmean(result.metrics["accuracy"] for one in kept for result in one.results)


@pytest.mark.parametrize("name", FAMILY)
def test_a_method_learns_at_default_sites(name: str, tmp_path: Path, cache: Path) -> None:
    keys = dict(FAMILY[name])
    if "public" in keys:
        keys["public"] = {"name": "folder", "params": {"root": str(paint(tmp_path / "public"))}}
    keys |= {"rounds": {"versions": 8, "floor": 1}, "evaluate": {"alone": False, "every": 0}}
    report = federation(tmp_path, cache).run(privacy={"epsilon": 8}, **keys).report
    assert report.status == "finished"
    assert 0 < report.privacy.epsilon <= 8
    sites = [tmp_path / site for site in DOMAINS]
    for site in sites:
        assert all(record.noise_multiplier for record in ledger_of(site) if record.what == "update")
        assert 0 < Ledger(site / "private").spending().exact(1e-5) <= 8
    before, after = (fmean(accuracy_at(site, version) for site in sites) for version in (0, report.version))
    assert before < 0.6
    assert after > 0.85


def test_a_variant_may_have_fewer_owners_than_the_floor(tmp_path: Path) -> None:
    data = {"params": {"root": str(paint(tmp_path / "images"))}, "partition": {"name": "by_domain"}}
    method = {"name": "user_centric"}
    made = experiment(data=data, sites=None, method=method, privacy={"epsilon": 8}, rounds={"versions": 8})
    report = run(made, tmp_path).report
    assert (made.rounds.floor, report.status, report.version) == (2, "finished", 8)


@pytest.mark.parametrize(
    ("method", "cause"),
    [
        ({"name": "zoopfl"}, "embedding"),
        ({"name": "licfl", "params": {"rule": "adaptive", "selection": "loss"}}, "losses"),
        ({"name": "pfedmac", "params": {"edge_rounds": 2}}, "edge_rounds"),
        ({"name": "fedins", "params": {"inside": True}}, "tower"),
        ({"name": "ridge"}, "exact statistics"),
    ],
)
def test_a_method_that_needs_a_lower_level_says_why(method: dict, cause: str, tmp_path: Path) -> None:
    with pytest.raises(Conflicts, match=cause):
        Federation(tmp_path).run(method=method, privacy={"epsilon": 8})
