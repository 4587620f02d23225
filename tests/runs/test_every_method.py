"""Every method trains once at each level of protection that allows it, and one list of checks looks at that run.

A new method is found on disk, and is expected to work at every level until REFUSED says otherwise. To promise something
of all methods, add a function `check_…`. The runs have all defaults, except that they are short.
"""

import json
from contextlib import chdir
from dataclasses import dataclass
from pathlib import Path

import numpy as np
import pytest
from pydantic import BaseModel

import quorate
from quorate import ConfigError
from quorate.infra.plugins import plugin_class
from quorate.learning import methods
from quorate.reports.site_results import run_scores
from quorate.schemas.disclosure import disclosures
from quorate.schemas.errors import ModelNotChosen
from quorate.schemas.listed_parts import KEYED, listed
from quorate.schemas.method_profile import profile_of
from tests.support.export_checks import assert_export_works
from tests.support.last_bits import Recorder, patterned
from tests.support.objectives import METHODS, command
from tests.support.product import KeptResults, Manifest, digest, plan, read
from tests.support.site_federation import ledger_of
from tests.support.small_runs import PARAMS
from tests.support.three_sites import SECRET, SITES, ThreeSites, draw

EPSILON, VERSIONS = 8, 3
LEVELS = {"none": {}, "masks": {"secure_aggregation": True}, "noise": {"privacy": {"epsilon": EPSILON}}}
REFUSED = {
    "none": {"centralised"},
    "masks": {
        "centralised", "clipped_logistic", "feddf", "fedlalr", "fedmd", "gda", "licfl", "perada", "ridge",
        "user_centric",
    },
    "noise": {"cca", "centralised", "gda", "local_only", "lora", "promptfl", "ridge", "zero_shot", "zoopfl"},
}  # fmt: skip
MAIN = ("cca", "fedclip", "logistic")
"""`init` proposes these, so they get the costly checks at every level."""


def is_allowed(method, objective, level):
    if objective == "captions" and (level == "noise" or method == "promptfl"):
        return False
    return method not in REFUSED[level]


def levels_to_run(method, objective):
    """A further objective runs without protection only if the method allows none."""
    allowed = [level for level in LEVELS if is_allowed(method, objective, level)]
    return allowed if objective == METHODS[method][0] else allowed[1:] or allowed


PAIRS = [(method, objective) for method, objectives in METHODS.items() for objective in objectives]
CASES = [(*pair, level) for pair in PAIRS for level in levels_to_run(*pair)]


def traits_of(method):
    return plugin_class(methods.__name__, method).traits


def experiment(images, method, objective, level):
    document = {"sites": SITES, "model": "tiny", "objective": objective} | LEVELS[level]
    document["method"] = {"name": method, "params": PARAMS.get(method, {})}
    if traits_of(method).trains:
        document["rounds"] = {"versions": VERSIONS}
    if traits_of(method).needs_public:
        document["public"] = {"name": "folder", "params": {"root": str(images / "public")}}
    return read(document, "r", {})


@pytest.fixture(scope="module")
def images(tmp_path_factory):
    return draw(tmp_path_factory.mktemp("images"))


@dataclass(frozen=True)
class Ran:
    """The run `r` in the current folder. tested: north's test images. masked: what the sites have put under masks."""

    method: str
    objective: str
    level: str
    sites: ThreeSites
    tested: list[Path]
    masked: Recorder

    @property
    def report(self):
        return quorate.load("r").details

    @property
    def is_main(self):
        return self.method in MAIN and self.objective == METHODS[self.method][0]

    def model_of_north(self):
        """The model with which north predicts. After a run with noise it has adapted one, which only it knows of."""
        report, site = self.report, Path("north/site.yaml").absolute()
        choice = {} if report.scored_with == "joint" else {"owner": "north"}
        with chdir(site.parent if self.level == "noise" else "."):
            return quorate.load("r", version=report.version, site=site, **choice)


def check_every_update_counts(ran):
    report = ran.report
    assert report.status == "finished", report.reason
    if not traits_of(ran.method).trains:
        assert (report.version, report.bytes_up) == (0, 0)
        return
    assert report.version == VERSIONS or report.reason
    assert report.ledger.keys() == set(SITES)
    assert all(entry.accepted and not (entry.lost or entry.rejected) for entry in report.ledger.values())


def check_the_loaded_model_has_the_score_that_the_site_has_measured(ran):
    texts = ["amber", "blue"] if ran.objective == "captions" else []
    model = ran.model_of_north()
    probabilities = model.predict_proba(ran.tested, texts)
    assert probabilities.shape == (len(ran.tested), len(texts or model.classes)) and np.isfinite(probabilities).all()
    (kept,) = run_scores(KeptResults(Path("north/private")), "r")
    assert kept["images"] == len(ran.tested)
    assert ran.report.accuracy.final["north"] == (None if ran.level == "noise" else pytest.approx(kept["joint"]))
    if ran.objective == "single_label":
        right = [found in file.name for found, file in zip(model.predict(ran.tested), ran.tested, strict=True)]
        assert np.mean(right) == pytest.approx(kept["personal" if ran.level == "noise" else "joint"]), kept


def check_a_model_that_the_run_was_not_scored_with_must_be_named(ran):
    if ran.report.scored_with == "personal" or profile_of(ran.method).has_personal_models:
        with pytest.raises(ModelNotChosen):
            quorate.load("r", version=ran.report.version).predict(ran.tested[0], ["amber", "blue"])


def check_the_reports_name_the_method_and_the_sites(ran):
    assert json.loads(command("report", "r", "--json"))["report"]["adapter_sha256"] == ran.report.adapter_sha256
    texts = [command("report", "r", "--verbose")]
    if ran.is_main:
        texts.append(quorate.load("r").report().read_text(encoding="utf-8"))
    assert all(word in text for text in texts for word in (ran.method, *SITES))


def check_the_export_predicts_the_same(ran):
    if ran.is_main or (ran.level, ran.objective) == ("none", METHODS[ran.method][0]):
        texts = ["amber", "blue"] if ran.objective == "captions" else []
        joint = ran.level == "noise" and quorate.load("r", version=ran.report.version)
        assert_export_works(joint or ran.model_of_north(), Path("export").absolute(), ran.tested[0], texts)


def filled(value):
    """The fields and the metrics of a message that differ from their defaults, at any depth."""
    if isinstance(value, BaseModel):
        for name, field in type(value).model_fields.items():
            if (own := getattr(value, name)) != field.get_default(call_default_factory=True):
                yield type(value).__name__, name
                yield from ((name, key) for key in (own if name in KEYED else ()))
                yield from filled(own)
    elif isinstance(value, dict | tuple | list):
        for part in value.values() if isinstance(value, dict) else value:
            yield from filled(part)


def check_only_listed_fields_leave(ran):
    stored = json.loads(Path("runs/r/journal.jsonl").read_text().partition("\n")[0])["facts"]["experiment"]
    allowed = listed(row.fields for row in disclosures(stored, ran.sites.sites["north"].data.policy))
    sent = set(filled([Manifest.model_validate_json(body) for body in ran.sites.messages["north"]]))
    assert sent and sent - allowed == set()


def check_no_name_of_a_file_or_a_patient_and_no_caption_leaves(ran):
    assert not [data[:200] for site in SITES for data in ran.sites.sent_by(site) if SECRET.encode() in data]


def check_the_ledger_has_all_that_has_left(ran):
    recorded = {record.sha256 for record in ledger_of(Path("north"))}
    assert set() < set(map(digest, ran.sites.sent_by("north"))) <= recorded


def check_the_updates_have_the_protection_of_the_level(ran):
    updates = [record for record in ledger_of(Path("north")) if record.what == "update"]
    assert updates or not traits_of(ran.method).trains_shared or not traits_of(ran.method).trains
    assert all(update.masked == (ran.level == "masks") for update in updates)
    assert all(bool(update.noise_multiplier) == (ran.level == "noise") for update in updates)
    if ran.level == "noise":
        assert 0 < ran.report.privacy.epsilon <= EPSILON


def check_masked_integers_have_no_pattern_in_their_last_bits_even_without_the_guard(ran):
    if ran.level == "masks" and traits_of(ran.method).trains:
        assert ran.masked.guarded or not traits_of(ran.method).trains_shared
        assert patterned(ran.masked.unguarded) == patterned(ran.masked.guarded) == set()


CHECKS = [check for name, check in list(globals().items()) if name.startswith("check_")]


@pytest.mark.parametrize(("method", "objective", "level"), CASES)
def test_a_run_passes_all_checks(method, objective, level, *, images, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    sites, masked = ThreeSites(tmp_path, images, objective, level), level == "masks" and Recorder(monkeypatch)
    sites.run(experiment(images, method, objective, level))
    ran = Ran(method, objective, level, sites, sorted(images.glob("north/test-*")), masked)
    failures = []
    for check in CHECKS:
        try:
            check(ran)
        except Exception as error:
            failures.append(error)
    if failures:
        raise ExceptionGroup("these checks failed", failures)


@pytest.mark.parametrize("level", LEVELS)
def test_the_other_methods_are_refused_with_a_cure(level, images):
    for method, objective in PAIRS:
        if not is_allowed(method, objective, level):
            with pytest.raises(ConfigError, match="; use "):
                plan(experiment(images, method, objective, level))
