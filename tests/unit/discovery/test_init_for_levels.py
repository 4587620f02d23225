"""`quorate init` writes a run that the levels of all sites allow, and `check` names the site that rules one out."""

from pathlib import Path

import pytest
import yaml

from quorate.api import site_checks
from quorate.api.findings import Findings
from quorate.cli import _init_for_sites
from quorate.orchestrator.experiment.earlier_privacy import privacy_warnings
from quorate.schemas.experiment import SiteData
from quorate.schemas.site_terms import SiteTerms
from quorate.workers.governance import refusals
from tests.support.joined_sites import UNPROTECTED, announce, join, keys, written
from tests.support.product import plan, read
from tests.support.site_federation import command

__all__ = ["keys"]

SITES = ("east", "north", "south")
NOISE = SiteTerms(policy={"protection": "noise"})
ENROLLED = NOISE.model_copy(update={"threshold": 3})
MASKS = SiteTerms(policy={"protection": "masks"}, threshold=3)


def noise(left=16, **policy):
    return SiteTerms(policy={"protection": "noise"} | policy, left=left)


@pytest.fixture
def sites(keys, monkeypatch):
    """Returns a function that lets a key holder and a site for each of the terms join."""

    def join_with(*terms):
        named = dict(zip((*SITES, "west"), terms, strict=False))
        join(keys, *named)
        join(keys, "holder", role="key-holder")
        announce(monkeypatch, **named)
        return named

    return join_with


def refused(*words):
    error = command("init", *words).exception
    assert error.exit_code == 2 and "\n" not in str(error) and not Path("joint.yaml").exists()
    return str(error)


def test_the_run_gets_the_classes_that_the_federation_has_named(sites, keys):
    named = ("monocyte", 'large, "atypical"', "{näevus}: #1", "no")
    keys.name_classes(named)
    sites(MASKS, MASKS, MASKS)
    assert written()[0].model.classes == named


@pytest.mark.parametrize(
    ("terms", "has_noise", "has_masks"),
    [
        ((NOISE, NOISE), True, False),
        ((NOISE, UNPROTECTED, UNPROTECTED), True, False),
        ((ENROLLED, ENROLLED), True, False),
        ((ENROLLED, ENROLLED, NOISE), True, False),
        ((ENROLLED, ENROLLED, ENROLLED), True, True),
        ((MASKS, MASKS, MASKS, MASKS), False, True),
        ((MASKS, ENROLLED, ENROLLED), True, True),
    ],
)
def test_init_writes_a_run_that_every_site_accepts_without_a_warning(sites, terms, has_noise, has_masks):
    sites(*terms)
    joint, said = written()
    assert yaml.safe_load(Path("joint.yaml").read_text()).get("privacy") == ({"epsilon": 8} if has_noise else None)
    assert bool(joint.secure_aggregation) == has_masks and "logistic" in joint.method.name
    assert not [refusal for own in terms for refusal in refusals.of_experiment(own, joint)]
    assert not list(privacy_warnings(plan(joint))) and f"{terms[0].policy.level} at east" in said


def test_a_site_that_has_not_said_its_level_gets_noise(sites, monkeypatch):
    sites(UNPROTECTED, UNPROTECTED)
    monkeypatch.setattr(_init_for_sites, "announced_terms", lambda *_: {"east": UNPROTECTED})
    joint, said = written()
    assert joint.privacy.epsilon == 8 and "level of north is not known" in said


@pytest.mark.parametrize(
    ("own", "epsilon", "delta"),
    [(noise(left=5.0009, delta=1e-7), 5, 1e-7), (noise(left=3, epsilon=3), 3, 1e-5), (noise(left=0.4), 8, 1e-5)],
    ids=["the rest", "a small budget", "the owner is asked"],
)
def test_the_run_takes_what_the_budgets_and_deltas_leave(sites, own, epsilon, delta):
    sites(NOISE, own)
    privacy = written()[0].privacy
    assert (privacy.epsilon, privacy.delta, privacy.unit) == (epsilon, delta, "auto")


def test_the_method_and_the_features_are_those_that_all_policies_allow(sites):
    terms = [SiteTerms(policy={"protection": "none", "methods": ["ridge", "fedavg"], "inner_blocks": False})]
    terms += [SiteTerms(policy={"protection": "none", "methods": ["logistic", "fedavg"]})]
    sites(*terms)
    joint, _ = written()
    assert joint.method.name == "fedavg" and not (joint.model.inner_blocks or joint.model.standardise)


@pytest.mark.parametrize(
    ("terms", "words", "facts"),
    [
        ((MASKS, MASKS), (), ("east, north cannot", "3 or more")),
        ((MASKS, MASKS, NOISE), (), ("south cannot", "enrol")),
        ((NOISE, UNPROTECTED), ("--method", "lora"), ("noise at east", "lora", "use logistic")),
        ((NOISE, noise(methods=["fedclip"])), ("--method", "logistic"), ("north cannot", "it allows fedclip")),
    ],
    ids=["two sites are left", "a mix without enrolment", "a method without noise", "a method that is not allowed"],
)
def test_init_lowers_no_level_and_says_who_rules_the_run_out(sites, terms, words, facts):
    sites(*terms)
    said = refused(*words)
    assert all(fact in said for fact in facts), said


def findings_of(terms, online=SITES, **changes):
    experiment = read({"sites": SITES, "model": "tiny", "method": "logistic"} | changes, "r", {})
    findings = Findings(quiet=True)
    site_checks._compare_terms(experiment, dict(zip(SITES, terms, strict=True)), online, findings)
    return findings


def test_check_has_one_line_for_default_sites_and_a_run_without_privacy():
    (problem,) = findings_of([NOISE] * 3).problems
    assert "east, north, south cannot" in str(problem) and "privacy: {epsilon: 8}" in problem.hint
    assert not findings_of([NOISE] * 3, online=()).problems  # they may start with another policy
    findings = findings_of([NOISE] * 3, privacy={"epsilon": 8})
    assert not (findings.problems or findings.warnings)


def test_check_names_the_site_that_rules_a_method_out():
    (warning,) = findings_of([UNPROTECTED, NOISE, UNPROTECTED], method="ridge").warnings
    assert all(fact in warning for fact in ("north cannot", "level noise", "ridge", "lower level"))


@pytest.mark.parametrize(
    ("policy", "needs_masks"),
    [({"protection": "noise"}, False), ({"epsilon": 9}, True), ({"protection": "none"}, True), ({}, True)],
)
def test_an_enrolled_site_sends_unmasked_noise_only_if_its_owner_wrote_the_level(policy, needs_masks):
    enrolment = {"public_key": "a" * 64, "tokens": {}}
    site = SiteData(data={"params": {"root": "."}}, key_holder=enrolment, policy=policy)
    announced = SiteTerms.model_validate_json(SiteTerms.of(site, left=9).model_dump_json())
    assert announced.policy == site.policy
    assert bool(findings_of([announced] * 3, privacy={"epsilon": 8}).problems) == needs_masks
