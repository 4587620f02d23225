"""Owners of a site whose name leaves little room for theirs."""

from quorate.data.splitting.owner_names import MAX_LENGTH, owner_names


def test_a_long_name_of_a_site_is_accepted_if_those_of_its_owners_fit():
    site = "x" * (MAX_LENGTH - len(".photo"))
    assert owner_names(["art", "photo"], site) == {"art": f"{site}.art", "photo": f"{site}.photo"}
