"""A method states its facts in its own file, and other code reads them instead of its name."""

import ast
import importlib
import inspect
import re
import sys
import types

import pytest

from quorate import PluginError
from quorate.infra.formats.yaml_files import Document
from quorate.infra.plugins import plugin_class
from quorate.learning.methods.fedavg import FedAvg
from quorate.learning.opening import Opening, load_method
from quorate.orchestrator.experiment.inherited_params import inheriting
from quorate.orchestrator.experiment.loader import parse_experiment
from quorate.plugin import Choice, Method
from quorate.schemas.method_profile import MethodProfile, profile_of
from quorate.schemas.rounds import LONGEST_TASK_S
from tests.support.product import Experiment, names
from tests.support.sources import ROOT, product_files

PACKAGE = "quorate.learning.methods"
METHODS = names(PACKAGE)
OUTSIDE = """
from quorate.learning.methods.lora import FederatedLora, MethodProfile
class Stating(FederatedLora):
    profile = MethodProfile(fewest_public_images=7)
class Silent(Stating):
    pass
class Computing(FederatedLora):
    profile = MethodProfile(fewest_public_images=int("7"))
"""


@pytest.fixture
def outside(tmp_path, monkeypatch):
    (tmp_path / "profiled").mkdir()
    (tmp_path / "profiled/__init__.py").touch()
    (tmp_path / "profiled/own.py").write_text(OUTSIDE)
    (tmp_path / "profiled/cut.py").write_text(OUTSIDE[:-5])
    monkeypatch.syspath_prepend(tmp_path)
    yield
    for module in ("profiled", "profiled.own"):
        sys.modules.pop(module, None)


@pytest.mark.parametrize("name", METHODS)
def test_the_source_gives_the_profile_of_the_class(name):
    assert profile_of(name) == getattr(plugin_class(PACKAGE, name), "profile", MethodProfile())


def test_lora_gets_the_longest_tasks():
    assert profile_of("lora").settings["rounds.task_s"] == LONGEST_TASK_S


def test_a_profile_from_outside_is_read_without_an_import_and_is_not_inherited(outside):
    assert profile_of("profiled.own:Stating") == MethodProfile(fewest_public_images=7)
    assert profile_of("profiled.own:Silent") == profile_of("profiled.own:FederatedLora") == MethodProfile()
    assert "profiled" not in sys.modules


def test_an_edit_counts_at_once_before_the_import_and_then_from_the_reload_on(outside, tmp_path):
    def after_writing(count: str) -> int:
        (tmp_path / "profiled/own.py").write_text(OUTSIDE.replace("7", count))
        return profile_of("profiled.own:Stating").fewest_public_images

    experiment = Experiment(name="r", sites=["a"], method={"name": "profiled.own:Stating"})
    assert (after_writing("7"), after_writing("8")) == (7, 8)
    load_method(experiment)
    assert after_writing("90") == load_method(experiment).profile.fewest_public_images == 8
    importlib.reload(sys.modules["profiled.own"])
    assert experiment.method_profile.fewest_public_images == load_method(experiment).profile.fewest_public_images == 90


def test_the_profile_in_the_manual_sets_the_versions_and_keeps_the_rank(outside, tmp_path):
    page = (ROOT / "docs/methods.md").read_text(encoding="utf-8")
    (tmp_path / "profiled/own.py").write_text(page.partition("low_rank.py -->\n```python")[2].partition("```")[0])
    name = "profiled.own:LowRank"
    document = Document({"name": "r", "sites": ["a"], "method": name})
    assert parse_experiment(document, tmp_path).rounds.versions == 30
    assert inheriting(Choice(name=name), Choice(name=name, params={"rank": 3})).params == {"rank": 3}


def test_a_profile_sets_the_trait_and_the_private_form():
    class Own(FedAvg):
        profile = MethodProfile(trains_shared=False, private_form="clipped_logistic")

    assert (Own.traits.trains_shared, Own.traits.standardised, Own.per_unit) == (False, True, "clipped_logistic")
    assert (FedAvg.traits.trains_shared, FedAvg.per_unit) == (True, "")


def test_a_profile_that_is_not_literal_is_refused(outside):
    with pytest.raises(PluginError, match=r"Computing.*literal"):
        load_method(Experiment(name="r", sites=["a"], method={"name": "profiled.own:Computing"}))


@pytest.mark.parametrize("name", ["", "gone", "../methods/lora", "a." * 5000 + "a:B", "profiled.cut:Stating"], ids=len)
def test_a_wrong_name_or_file_has_an_empty_profile(name, outside):
    assert profile_of(name) == MethodProfile()


def test_a_bundled_method_that_is_named_by_its_class_keeps_the_plain_defaults():
    name = f"{PACKAGE}.lora:FederatedLora"
    assert load_method(Experiment(name="r", sites=["a"], method={"name": name})).traits.probes
    assert profile_of(name) == MethodProfile()


def compares_a_name(source: str) -> bool:
    quoted = re.compile(f"[\"']({'|'.join(METHODS)})[\"'](?! in \\S*metrics)")  # `zero_shot` is a metric too
    nodes = ast.walk(ast.parse(source)) if quoted.search(source) else ()
    return any(quoted.search(ast.unparse(node)) for node in nodes if isinstance(node, ast.Compare | ast.MatchValue))


def test_only_methods_compare_the_name_of_a_method():
    files = {name: f for name, f in product_files().items() if not name.startswith("learning.methods.")}
    assert {name for name, file in files.items() if compares_a_name(file.read_text())} == set()
    assert compares_a_name('e.method.name in ("lora", other)')


def test_the_opening_round_defines_each_hook_that_could_see_features_tensors_or_versions():
    hooks = {name for name, member in vars(Method).items() if inspect.isroutine(member) and not name.startswith("__")}
    forwarded = {name for name in hooks if not inspect.isfunction(vars(Opening).get(name))}
    sees_none = {"adapter_of", "adam_steps", "_is_calibrated", "rule_out_noise"}
    assert forwarded == sees_none, "define it in Opening, or list it if it sees none of these"


def test_the_method_answers_for_all_else():
    members = {name for name in dir(Method) if not name.startswith(("__", "_abc"))}
    own = {name for name, member in vars(Opening).items() if inspect.isfunction(member)}
    own |= {"traits", "begins_with_moments", "_has_outline", "_gets_chunks"}
    answers = {name: object() for name in members - own}
    method = FedAvg(FedAvg.Params())
    method.__class__ = type("Odd", (FedAvg,), answers)
    opening = Opening(method)
    assert [name for name in answers if getattr(opening, name) is not getattr(method, name)] == []
    assert opening.variant("all") is opening


def test_a_class_without_a_file_has_its_profile_and_a_lazy_module_has_none(monkeypatch):
    notebook = types.ModuleType("notebook_cells")
    notebook.Mine = type("Mine", (), {"profile": MethodProfile(tunes_tower=True)})
    monkeypatch.setitem(sys.modules, "notebook_cells", notebook)
    assert profile_of("notebook_cells:Mine").tunes_tower
    assert profile_of("torch.classes:y") == MethodProfile()
