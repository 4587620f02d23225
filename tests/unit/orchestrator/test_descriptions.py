"""Which descriptions of several sites fit together, as values."""

from typing import Any

from quorate.orchestrator.engine.core.descriptions import check_descriptions, classes_of
from tests.support.product import Description, Split


def _says(site: str, **changes: Any) -> Description:
    own = {"site": site, "clients": {site: Split(train=1)}, "classes": ("cat", "dog"), "fingerprint": "a" * 64}
    return Description.model_validate(own | changes)


def test_the_backbone_that_most_sites_hold_is_the_runs() -> None:
    answers: dict[str, Description | str] = {"x": _says("x", fingerprint="b" * 64), "y": _says("y"), "z": _says("z")}
    found = check_descriptions(answers, None)
    assert [d.site for d in found.fitting] == ["y", "z"]
    assert found.refused == {"x": "its backbone is not that of the run"}


def test_a_class_that_the_experiment_does_not_name_is_refused_and_any_is_taken_if_it_names_none() -> None:
    answers: dict[str, Description | str] = {"x": _says("x", classes=("cat", "cow")), "y": _says("y")}
    reason = (
        """the run has no class 'cow' (if 'cow' means 'dog', add `classes: {"cow": "dog"}` under data.params in that """
        "site's site.yaml, and restart its worker; otherwise a new run can have it: see start_from and model.classes)"
    )
    assert check_descriptions(answers, ("cat", "dog")).refused == {"x": reason}
    assert not check_descriptions(answers, None).refused


def test_a_class_that_sites_write_in_several_ways_is_one_and_the_most_usual_way_counts() -> None:
    sites = [
        _says("x", classes=("Boat", "cat")),
        _says("y", classes=("boat", "cat")),
        _says("z", classes=("boat", "Cup")),
    ]
    assert classes_of(sites) == ("Cup", "boat", "cat")
    found = check_descriptions({site.site or "": site for site in sites}, ("BOAT", "cat", "cup"))
    assert len(found.fitting) == 3, "also where the experiment names them in another case"


def test_a_site_names_its_own_clients_alone_and_the_pool_any() -> None:
    for clients in ({"y": Split(train=1)}, {"xy.a": Split(train=1)}, {"x.a": Split(train=1), "a": Split(train=1)}):
        assert (
            "is not named after the site" in check_descriptions({"x": _says("x", clients=clients)}, None).refused["x"]
        )
        pool = _says("x", clients=clients).model_copy(update={"site": None})
        assert not check_descriptions({"the pool": pool}, None).refused
    assert not check_descriptions({"x": _says("x", clients={"x": Split(train=1), "x.a": Split(train=1)})}, None).refused


def test_of_two_clients_of_one_name_the_first_stays() -> None:
    answers: dict[str, Description | str] = {
        "x": _says("x", clients={"x.y.a": Split(train=1)}),
        "x.y": _says("x.y", clients={"x.y.a": Split(train=1)}),
    }
    found = check_descriptions(answers, None)
    assert [d.site for d in found.fitting] == ["x"] and "already has an owner named x.y.a" in found.refused["x.y"]


def test_one_name_for_a_client_and_for_a_held_out_owner_of_the_same_site_is_refused() -> None:
    twice = _says("x", clients={"x": Split(train=1)}, held_out={"x": Split(test=1)})
    assert "already has an owner named x" in check_descriptions({"x": twice}, None).refused["x"]
