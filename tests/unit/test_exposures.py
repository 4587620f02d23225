"""Which sites the members of sums single out. A site is a letter here, and a sum is a word."""

from itertools import combinations

import numpy as np
import pytest
from hypothesis import given
from hypothesis import strategies as st

from quorate.orchestrator.privacy.exposures import avoidable, find
from quorate.schemas.exposure import Digests, Exposure, shows_exact_sums
from quorate.schemas.run_sums import Member, RunSums


def member(owner, *, changed="", resplit="", rekeyed="", classes=None, weights=None):
    marks = {"key_id": rekeyed, "images": changed + rekeyed, "training": changed + resplit + rekeyed}
    digests = Digests(**{name: str(owner in sites) for name, sites in marks.items()})
    return Member(
        site=owner[0], digests=digests, classes=(classes or {}).get(owner), weight=(weights or {}).get(owner, 0)
    )


def run_of(*sums, is_masked=True, has_constants=True, **of_members):
    owners = {owner: member(owner, **of_members) for members in sums for owner in members}
    record = RunSums(run="r", owners=owners, is_masked=is_masked, has_constants=has_constants)
    for members in sums:
        record = record.with_sum(members)
    return record


def cases(run, *others):
    return [(one.kind, "".join(one.sites)) for one in find(run, others)]


@pytest.mark.parametrize(
    ("sums", "expected"),
    [
        (["abcd", "abcd"], []),
        (["abcd", "abc", "abcd"], [("missed", "d")]),
        (["abc", "abcd"], [("missed", "d")]),
        (["abcd", "abc", "abd"], [("missed", "cd"), ("steady", "ab")]),
        ([["a.1", "a.2", "b"]], [("steady", "ab")]),
        ([["a.1", "a.2", *"bcd"], ["a.1", *"bcd"]], [("missed", "a")]),
    ],
)
def test_within_a_run(sums, expected):
    assert cases(run_of(*sums)) == expected


@pytest.mark.parametrize(
    ("earlier", "now", "expected"),
    [
        (["abc"], "abc", []),
        (["abc"], "abcd", ["d"]),
        (["abcd"], "abc", ["d"]),
        (["abc"], "abcde", ["de"]),
        (["abcd"], "abce", ["de"]),
        (["abc"], "abcdef", []),
        (["abc"], "def", []),
        (["abc", "abcd"], "abcd", ["d"]),
        (["abc", "def"], "abcdefg", ["g"]),
        (["abcdefg", "def"], "abc", ["g"]),
        (["abc", "abcd"], "efg", []),
    ],
)
def test_constants_across_runs(earlier, now, expected):
    assert cases(run_of(now), *map(run_of, earlier)) == [("constants", sites) for sites in expected]


def test_without_constants_a_newcomer_is_only_estimated():
    assert cases(run_of("abcd", has_constants=False), run_of("abc")) == [("first_update", "d")]


def test_an_unmasked_update_is_a_sum_of_one():
    unmasked = run_of("abc", is_masked=False)
    assert cases(run_of("abcd"), unmasked) == [("constants", "d"), ("unmasked", "abc")]
    assert cases(unmasked, run_of("abcd")) == [("constants", "d")]
    assert cases(run_of("abcd", is_masked=False), unmasked) == []


def test_changed_images_make_no_other_site():
    assert cases(run_of("abc", changed="a"), run_of("abc")) == [("images", "a")]
    assert cases(run_of("abcd", changed="abc"), run_of("abc")) == [("constants", "d"), ("unconfirmed_changes", "abc")]


def test_changed_images_show_beside_any_run_of_their_site():
    assert cases(run_of("abcdef", changed="d"), run_of("abc"), run_of("def")) == [("images", "d")]


def test_a_sites_own_split_counts_but_not_another_seed_or_a_lost_secret():
    assert cases(run_of("abc", resplit="a"), run_of("abc")) == [("images", "a")]
    assert cases(run_of("abc", resplit="abc"), run_of("abc")) == cases(run_of("abc", rekeyed="a"), run_of("abc")) == []


@pytest.mark.parametrize(("earlier", "now"), [("abc", "abcdef"), ("abcdef", "abc")])
def test_three_newcomers_or_leavers_are_a_sum_of_their_own(earlier, now):
    classes = dict.fromkeys("abcd", ("cat", "dog")) | dict.fromkeys("ef", ("cat",))
    facts = {"classes": classes, "weights": dict.fromkeys("abcf", 10) | dict.fromkeys("de", 1)}
    assert cases(run_of(now, **facts), run_of(earlier, **facts)) == [("weight", "f"), ("classes", "d")]


def test_constants_are_not_exact_if_a_first_sum_has_only_a_part_of_a_site():
    earlier = run_of(["a.1", *"bc"], ["a.2", *"bc"])
    assert cases(run_of(["a.1", "a.2", *"bcd"]), earlier) == [("first_update", "d"), ("first_update", "a")]


def test_a_site_does_not_refuse_a_sum_that_the_coordinator_has_already():
    assert avoidable(run_of("abcd"), [run_of("abc")])
    assert not avoidable(run_of("abcd"), [run_of("abcd"), run_of("abc")])


def test_a_class_needs_three_sites_in_every_sum():
    classes = {"a": ["cat", "dog"], "b": ["cat", "Dog"], "c": ["cat"], "d": ["cat", "dog"]}
    assert cases(run_of("abcd", classes=classes)) == []
    assert cases(run_of("abcd", "abc", classes=classes)) == [("missed", "d"), ("classes", "a"), ("classes", "b")]
    assert cases(run_of("abce", classes=classes)) == [], "e has not said which classes it has"


@pytest.mark.parametrize(("weight", "expected"), [(10, []), (11, [("weight", "a")])])
def test_the_owners_of_a_site_weigh_together(weight, expected):
    weights = {"a.1": 10, "a.2": weight, "b": 10, "c": 10}
    assert cases(run_of(list(weights), weights=weights)) == expected


@pytest.mark.parametrize("case", ["constants", "missed", "classes"])
def test_a_site_is_not_told_about_another(case):
    exposure = Exposure(case=case, sites=("north", "south"), runs=("first",), classes=("cat",))
    assert "south" in str(exposure) and "north" in exposure.told_to("north")
    assert "south" not in exposure.told_to("north")


@given(st.lists(st.tuples(st.sets(st.sampled_from("abcdefg"), min_size=3), st.booleans()), min_size=1, max_size=5))
def test_any_one_or_two_sites_that_linear_algebra_isolates_were_named(history):
    runs = [run_of(sites, is_masked=is_masked) for sites, is_masked in history]
    named = {site for n, run in enumerate(runs) for _, sites in cases(run, *runs[:n]) for site in sites}
    named |= {site for run in runs if not run.is_masked for site in run.sites}
    rows = [[site in members for site in "abcdefg"] for run in runs for members in run.sums]
    for few in (*combinations("abcdefg", 1), *combinations("abcdefg", 2)):
        wanted = [site in few for site in "abcdefg"]
        if np.linalg.matrix_rank(np.array([*rows, wanted], float)) == np.linalg.matrix_rank(np.array(rows, float)):
            assert named.issuperset(few)


def private(*sums, **facts):
    return run_of(*sums, has_constants=False, **facts).model_copy(update={"is_private": True})


@pytest.mark.parametrize(("earlier", "now"), [(private, private), (private, run_of), (run_of, private)])
def test_a_private_run_shows_clipped_updates_and_no_constants(earlier, now):
    (exposure,) = avoidable(now("abcd"), [earlier("abc")])
    assert (exposure.case, exposure.sites, exposure.before_noise) == ("first_update", ("d",), True)


@pytest.mark.parametrize("case", ["first_update", "missed", "steady", "images", "weight", "classes", "unmasked"])
def test_the_words_for_a_private_run_claim_no_statistics_and_name_the_cure(case):
    said = Exposure(case=case, sites=("d",), runs=("first",), classes=("cat",), before_noise=True).told_to("d")
    assert "noise_by" in said and not any(word in said for word in ("constants", "mean feature", "counts"))


def test_a_private_run_hides_nothing_that_the_others_show():
    earlier = [run_of("abc"), run_of("def"), private("g", is_masked=False)]
    found = find(run_of("abcdefg"), earlier)
    assert [(one.case, *one.sites, one.before_noise) for one in found] == [
        ("constants", "g", False),
        ("unmasked", "g", True),
    ]


def test_clipped_updates_make_only_a_private_run_a_repeat():
    earlier = [run_of("abc", has_constants=False), private("abcd")]
    assert not avoidable(private("abcd"), earlier)
    assert [one.sites for one in avoidable(run_of("abcd", has_constants=False), earlier)] == [("d",)]


@pytest.mark.parametrize(
    ("privacy", "is_exact"),
    [(None, True), ({"epsilon": 3}, True), ({"noise_by": "clients"}, False), ({"unit": "image"}, False)],
)
def test_only_the_noise_of_the_sites_hides_a_sum(privacy, is_exact):
    assert shows_exact_sums({"privacy": privacy}) == is_exact


def changed(run, **by_owner):
    owners = {owner: member.model_copy(update=by_owner.get(owner, {})) for owner, member in run.owners.items()}
    return run.model_copy(update={"owners": owners})


@pytest.mark.parametrize(
    ("sites", "unrecorded", "expected"),
    [
        ("abcd", {"d": "x"}, ["d"]),
        ("abcde", {"d": "x", "e": "x"}, ["de"]),
        ("abcdef", dict.fromkeys("def", "x"), []),
        ("abcdefg", dict.fromkeys("efg", "xy") | {"d": "y"}, ["d"]),
        ([*"abc", "d1", "d2"], {"d2": "x"}, ["d"]),
    ],
)
def test_the_sums_of_labels_are_compared(sites, unrecorded, expected):
    run = changed(run_of(sites), **{owner: {"unrecorded": tuple(labels)} for owner, labels in unrecorded.items()})
    assert cases(run) == [("labels", group) for group in expected]
    assert len(avoidable(run, [run])) == len(expected)


def weighted(*weights):
    sites = "abcdefg"[: len(weights)]
    return run_of(sites, weights=dict(zip(sites, weights, strict=True)))


@pytest.mark.parametrize(
    ("earlier", "now", "expected"),
    [
        ((120, 120, 90), (1, 1, 1), ["c", "ab"]),
        ((1, 1, 1, 1), (120, 120, 120, 90), ["d"]),
        ((1, 1, 1, 1), (120, 121, 119, 90), ["d"]),
        ((1, 1, 1), (100, 110, 120), ["ab", "ac"]),
        ((1, 1, 1), (90, 90, 90), []),
        ((1, 1, 1, 1, 1, 1), (60, 70, 80, 90, 100, 110), []),
        ((120, 120, 90), (120, 120, 90), []),
        ((72, 72, 55), (120, 121, 90), []),
    ],
)
def test_other_weights_are_another_equation(earlier, now, expected):
    assert cases(weighted(*now), weighted(*earlier)) == [("weighting", sites) for sites in expected]


def test_a_site_refuses_only_a_new_weighting():
    by_images, uniform = weighted(120, 120, 90), weighted(1, 1, 1)
    assert avoidable(uniform, [by_images])
    assert not avoidable(uniform, [by_images, uniform])


@pytest.mark.parametrize(
    ("sites", "silent", "named"),
    [
        ("abcd", "d", []),
        ("abc", "c", ["ab"]),
        ("abc", "bc", ["abc"]),
        ("abc", "abc", ["abc"]),
    ],
)
def test_a_silent_site_hides_no_class(sites, silent, named):
    run = run_of(sites, classes=dict.fromkeys(sites, ("cat",)))
    run = changed(run, **{site: {"may_lack_classes": True} for site in silent})
    assert cases(run) == [("unconfirmed_classes", group) for group in named]
    assert avoidable(run, []) == []


@pytest.mark.parametrize(("resplit", "unknown", "expected"), [("ab", "c", []), ("a", "c", ["a"]), ("a", "bc", ["a"])])
def test_a_site_without_digests_does_not_count_as_unchanged(resplit, unknown, expected):
    earlier = changed(private("abc"), **{site: {"digests": None} for site in unknown})
    assert cases(run_of("abc", resplit=resplit), earlier) == [("images", sites) for sites in expected]


def test_a_missing_owner_is_news_again_once_the_images_have_changed():
    whole = ["a", "b", "c", "d.1", "d.2"]

    def without_one(**facts):
        return run_of(whole[:-1], whole, **facts).model_copy(update={"sums": (tuple(whole[:-1]),)})

    earlier = [without_one(), run_of(whole, changed=" ".join(whole))]
    assert ("first_update", "d") in cases(without_one(changed=" ".join(whole)), *earlier)
