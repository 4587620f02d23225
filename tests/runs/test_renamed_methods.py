"""A copy of a method's file under another name resolves, runs and reports like the original."""

import itertools
import re
import shutil
import sys
from pathlib import Path

import pytest

import quorate
from quorate import ConfigError
from quorate.infra.plugins import plugin_class
from quorate.learning import methods
from tests.support.product import names, plan, read
from tests.support.site_federation import command
from tests.support.stripes import folder, model

__all__ = ["folder"]

METHODS = names(methods.__name__)
MAIN = ("lora", "logistic", "fedclip")
PROTECTIONS = ({}, {"secure_aggregation": True}, {"privacy": {"epsilon": 4, "unit": "image"}})


@pytest.fixture(scope="module", autouse=True)
def copies(tmp_path_factory):
    """Each method is also there with its name backwards, in the family's folders and as a module from outside."""
    root = tmp_path_factory.mktemp("copies")
    for name in METHODS:
        (root / f"{name[::-1]}.py").write_bytes(Path(methods.__path__[0], f"{name}.py").read_bytes())
    methods.__path__.append(str(root))
    with pytest.MonkeyPatch.context() as patch:
        patch.syspath_prepend(shutil.copytree(root, root.with_name("outside-copies")))
        yield
    methods.__path__.remove(str(root))
    for name, prefix in itertools.product(METHODS, ("", f"{methods.__name__}.")):
        sys.modules.pop(prefix + name[::-1], None)


def document(method, **keys):
    return {"method": method, "model": {"backbone": model(weights="vit-for-gates")["backbone"]}, **keys}


def resolutions(method, protections=PROTECTIONS):
    for protection in protections:
        try:
            yield read(document(method, sites=list("abcd"), **protection), "r", {}).model_dump_json()
        except ConfigError as error:
            yield str(error)


@pytest.mark.parametrize("name", METHODS)
def test_a_copy_resolves_like_the_original(name):
    assert [re.sub(rf"\b{name[::-1]}\b", name, text) for text in resolutions(name[::-1])] == list(resolutions(name))


@pytest.mark.parametrize("name", MAIN)
def test_a_copy_from_outside_resolves_like_the_original(name):
    copy = f"{name[::-1]}:{plugin_class(methods.__name__, name).__name__}"
    allowed = PROTECTIONS[:2] if name == "fedclip" else PROTECTIONS
    assert [text.replace(copy, name) for text in resolutions(copy, allowed)] == list(resolutions(name, allowed))


def test_noise_refuses_a_copy_from_outside_whose_own_train_would_get_the_images():
    with pytest.raises(ConfigError, match="has its own `train`"):
        plan(read(document("pilcdef:FedClip", sites=list("abcd"), **PROTECTIONS[2]), "r", {}))


def outputs(method):
    data = {"params": {"root": "images"}, "partition": "by_domain", "hold_out": ["striped"]}
    experiment = document(method, data=data, rounds={"versions": 3})
    result = quorate.run(experiment, name=method, verbose=False)
    yield str(result.predict_proba(sorted(Path("images").glob("*/*/0.png"))).tolist())
    yield result.details.model_dump_json(indent=1, exclude={"adapter_sha256", "encodes", "seconds"})
    printed = command("report", method)
    assert printed.exit_code == 0
    yield re.sub(r"[\d.]+ m?s\b", "TIME", " ".join(printed.output.split())).replace(" ", "\n")
    yield str(quorate.init("images", method=method, verbose=False))


@pytest.mark.parametrize("name", MAIN)
def test_a_copy_runs_and_reports_like_the_original(name):
    for original, copied in zip(outputs(name), outputs(name[::-1]), strict=True):
        assert copied.replace(name[::-1], name).splitlines() == original.splitlines()
