"""A wide matrix of experiments: the files that `init` writes, and what users change in them."""

import json
from contextlib import chdir
from functools import cache
from pathlib import Path

import pytest
import yaml
from pydantic import ValidationError

import quorate
from quorate.discovery.show.joint_experiment import joint_experiment
from quorate.infra.formats.yaml_files import Document
from quorate.models._recommended import REVISION, SIGLIP
from quorate.orchestrator.experiment.loader import plan, resolve_file
from quorate.schemas.errors import ConfigError
from quorate.schemas.experiment import Setting
from quorate.workers.governance.approvals import experiment_hash
from tests.support.layouts import photos, run_init, table

BACKBONES = {"siglip": f"{SIGLIP}@{REVISION}", "other": "some/clip@main", "tiny": "tiny"}
NARROW = "{name: fedclip, params: {preset: narrow}}"
EARLIER = {"head": "logistic", "gate": "fedclip", "narrow": NARROW}
PRIVACY = ["privacy={epsilon: 3, unit: client}", "privacy={epsilon: 3, unit: image}"]
METHODS = [f"method={method}" for method in ("logistic", "fedavg", "fedclip", NARROW)]
SWITCHES = [
    "secure_aggregation=true", "rounds.keep_latest=true", "objective=multi_label", "codec=int8", "use_all_labels=true",
]  # fmt: skip
CHANGES = [
    *METHODS, *PRIVACY, *SWITCHES, *(f"start_from=runs/{name}" for name in EARLIER),
    "method=centralised", "method=gda", "method=zero_shot", "method.name=fedavg", "method.params.hidden=16",
    "aggregator=median", "aggregator=krum", "aggregator=ca2fl", "selector=oort", "transforms=[momentum]",
    "rounds.quorum=2", "rounds.floor=3", "rounds.floor=1", "rounds.in_flight=12", "rounds.staleness=sqrt",
    "rounds.max_staleness=0", "rounds.refill=at_arrival", "rounds.server_lr=0.5", "rounds.tolerance=0",
    "rounds.min_updates=0", "rounds.versions=7", "rounds.keep_latest=false", "use_all_labels=false",
    "evaluate.patience=2", "evaluate.thresholds=true", "evaluate.error_rate=0.1", "evaluate.personal=false",
    "evaluate.final=false", "model.inner_blocks=false", "model.zero_shot_for_visitors=0", "model.backbone.name=small",
    "model.fit=pad", "method=user_centric", "device=cuda",
]  # fmt: skip
BY_HAND = {"name": "e", "data": {"params": {"root": "data"}, "partition": "by_domain"}}


def prepare():
    """Write the images of three owners, and the runs that cases start from, into the current folder."""
    values = {"o": ("east", "north", "south"), "c": ("house", "tree")}
    photos("data/{o}/{c}/{i}.png", **values)
    rows = ("data/{o}/house/{i}.png,house;tree,{o}", "data/{o}/tree/{i}.png,tree,{o}")
    table("tags.csv", "path,labels,owner", *rows, **values)
    short = {"model": "tiny", "rounds": {"versions": 1, "floor": 1}, "evaluate": {"alone": False}}
    for name, method in EARLIER.items():
        quorate.run(BY_HAND | short, name=name, method=yaml.safe_load(method), verbose=False)


@pytest.fixture(scope="module")
def prepared(tmp_path_factory):
    with chdir(folder := tmp_path_factory.mktemp("matrix")):
        prepare()
    return folder


@pytest.fixture
def matrix_folder(prepared, monkeypatch):
    monkeypatch.chdir(prepared)


def init_text(source, method, backbone):
    """What `init` writes. source: a folder, a table, or sites as in `4-sites-masked`."""
    if "sites" in source:
        sites = list("abcdefgh"[: int(source[0])])
        return joint_experiment("e", sites, BACKBONES[backbone], masks="masked" in source, method=method)[0]
    run_init(source, "--method", method, "--backbone", BACKBONES[backbone], "--to", "e.yaml", "--force")
    return Path("e.yaml").read_text()


def edited(text, edits=()):
    """A file with this text, in which someone has changed these keys."""
    document = Document(json.loads(_as_json(text)))
    for edit in edits:
        document.set(*edit.split("=", 1))
    Path("case.yaml").write_text(json.dumps(document.values))
    return Path("case.yaml")


@cache
def _as_json(text):
    return json.dumps(yaml.safe_load(text))


def portable(values):
    return json.loads(json.dumps(values).replace(str(Path.cwd()), "/folder"))


def outcome(file, overrides=()):
    """The resolved experiment, the keys that count as set in it, and its hash at a site; None if it is refused."""
    return resolved_with_outcome(file, overrides)[1]


def resolved_with_outcome(file, overrides=()):
    """What `resolve_file` returns, and the outcome. Both are None if the experiment is refused."""
    try:
        found = resolve_file(file, overrides)
        experiment = plan(found.experiment).experiment
        sent = Setting.model_validate(portable(Setting(experiment=experiment).model_dump(mode="json"))).experiment
    except ConfigError, ValidationError:  # the second is the refusal of a worker
        return None, None
    return found, {
        "values": portable(experiment.model_dump(mode="json")),
        "set": [sorted(part.model_fields_set) for part in (experiment.model, experiment.rounds, experiment.evaluate)],
        "hash": experiment_hash(sent)[:16],
    }
