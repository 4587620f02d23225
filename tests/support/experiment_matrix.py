"""A wide matrix of experiments, and a record of how release 0.28 resolved them.

The record was written by `python -m tests.support.experiment_matrix` with the code of commit 50a5c3c9. It also has
the files and dicts of that release's `init`, from which most cases start.
"""

import json
import lzma
import re
import tempfile
from contextlib import chdir
from functools import cache
from itertools import product
from pathlib import Path
from random import Random

import pytest
import yaml
from pydantic import ValidationError

import quorate
from quorate.discovery.show.joint_experiment import joint_experiment
from quorate.infra import plugins
from quorate.infra.formats.yaml_files import Document
from quorate.models._recommended import REVISION, SIGLIP
from quorate.orchestrator.experiment.loader import plan, resolve_file
from quorate.schemas.errors import ConfigError
from quorate.schemas.experiment import Setting
from quorate.workers.governance.approvals import experiment_hash
from tests.support.layouts import photos, run_init, table

RECORD = Path(__file__).parents[1] / "releases" / "experiments_of_0_28.json.xz"
BACKBONES = {"siglip": f"{SIGLIP}@{REVISION}", "other": "some/clip@main", "tiny": "tiny"}
NARROW = "{name: fedclip, params: {preset: narrow}}"
EARLIER = {"head": "logistic", "gate": "fedclip", "narrow": NARROW}
PRIVACY = ["privacy={epsilon: 3}", "privacy={epsilon: 3, unit: image}"]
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
    "model.fit=pad", "method=user_centric", "device=cuda", "defaults=0.3",
]  # fmt: skip
BY_HAND = {
    "by hand": "name: e\ndata: {params: {root: data}, partition: by_domain}\nmethod: fedavg\n",
    "by hand, iid": "name: e\ndata: {name: shapes, partition: {name: iid, params: {clients: 9}}}\nmethod: logistic\n",
    "by hand, sites": "name: e\nsites: [a, b, c]\nmethod: fedclip\n",
}


@cache
def recorded():
    return json.loads(lzma.decompress(RECORD.read_bytes()))


def prepare():
    """Write the images of three owners, and the runs that cases start from, into the current folder."""
    values = {"o": ("east", "north", "south"), "c": ("house", "tree")}
    photos("data/{o}/{c}/{i}.png", **values)
    rows = ("data/{o}/house/{i}.png,house;tree,{o}", "data/{o}/tree/{i}.png,tree,{o}")
    table("tags.csv", "path,labels,owner", *rows, **values)
    short = {"model": "tiny", "rounds": {"versions": 1, "floor": 1}, "evaluate": {"alone": False}}
    for name, method in EARLIER.items():
        quorate.run(yaml.safe_load(BY_HAND["by hand"]) | short, name=name, method=yaml.safe_load(method), verbose=False)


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


def init_dict(source, method, backbone):
    return portable(quorate.init(source, method=method, backbone=BACKBONES[backbone], verbose=False))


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
    except (ConfigError, ValidationError):  # the second is the refusal of a worker
        return None, None
    return found, {
        "values": portable(experiment.model_dump(mode="json")),
        "set": [sorted(part.model_fields_set) for part in (experiment.model, experiment.rounds, experiment.evaluate)],
        "hash": experiment_hash(sent)[:16],
    }


def _inits():
    sources = ("data", "tags.csv", "2-sites", "3-sites", "3-sites-masked", "5-sites-masked")
    yield from product(sources, ("logistic", "fedclip", "fedavg"), BACKBONES)
    methods = set(plugins.names("quorate.learning.methods")) - {
        "feddf",
        "fedmd",
        "perada",
        "lora",
        "cca",
    }  # two are newer
    yield from product(("data", "3-sites"), sorted(methods), ["siglip"])


def _cases(files):
    """Each is the name of a file, the edits in it, and the options `--set`."""
    yield from ((name, [], []) for name in files)
    for method, *chosen in product(METHODS, ["", *PRIVACY], *(["", switch] for switch in SWITCHES)):
        yield from ((name, [method, *filter(None, chosen)], []) for name in ("by hand", "by hand, sites"))
    main = [*BY_HAND, *(name for name in files if re.match(r"(data|3-sites\S*) (logistic|fedclip) siglip", name))]
    for name, change in product(main, CHANGES):
        yield from ((name, [change], []), (name, [], [change]))
    for name, edit, override in product(main, ("codec=int8", "rounds.staleness=sqrt"), METHODS):
        yield name, [edit], [override]
    draw = Random(0)
    for _ in range(1500):
        yield draw.choice(list(files)), draw.sample(CHANGES, draw.randint(1, 2)), draw.sample(CHANGES, 1)


def _record():
    prepare()
    files = BY_HAND | {" ".join(words): init_text(*words) for words in _inits()}
    dicts = {" ".join(words): init_dict(*words) for words in _inits() if "sites" not in words[0]}
    cases = [[name, edits, sets, outcome(edited(files[name], edits), sets)] for name, edits, sets in _cases(files)]
    return {"files": files, "dicts": dicts, "cases": cases}


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as folder, chdir(folder):
        RECORD.write_bytes(lzma.compress(json.dumps(_record()).encode()))
