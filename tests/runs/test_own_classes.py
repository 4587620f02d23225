"""A researcher passes a class as a plugin, and sees its bugs at once."""

import traceback
from pathlib import Path

import pytest
import yaml
from torch import nn
from torchvision.datasets import ImageFolder

import quorate
from quorate.api.plugin_classes import name_of
from quorate.infra.plugins import plugin_class
from quorate.learning.codecs.fp16 import Fp16
from quorate.learning.methods.fedclip import FedClip
from quorate.plugin import Fit, LocalMethod, Method, MethodProfile, Recipe
from tests.support.api_experiments import asked
from tests.support.command_line import quorate as command  # noqa: F401
from tests.support.toys import ToyBackbone, paint

BUGGY = """\
from torch import nn
from quorate.plugin import Method

class Mine(Method):
    def build(self, setting, group, generator):
        return nn.Linear(setting.dim, len(setting.classes))
    def train(self, client):
        return open("no-such-file")
"""


@pytest.fixture(autouse=True)
def _folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    paint(tmp_path / "images")


def linear(widths):
    class Linear(LocalMethod):
        profile = MethodProfile(settings={"rounds.versions": 3})

        class Params(Recipe):
            width: int

        def build(self, setting, group, generator):
            widths.append(self.params.width)
            return nn.Linear(setting.dim, len(setting.classes))

        def local(self, setting, group, incoming):
            return Fit(self.restore(setting, group, incoming), self.params)

    return Linear


class Plain(FedClip):
    pass


def test_train_takes_a_class_of_a_function_with_its_params_and_profile_and_a_backbone():
    widths = []
    mine = linear(widths)
    owners = {folder.name: ImageFolder(folder) for folder in Path("images").iterdir()}
    params = {"width": 7, "lr": 0.1}  # from its random start, it must catch up with zero-shot in three steps
    result = quorate.train(owners, method={"name": mine, "params": params}, backbone=ToyBackbone, verbose=False)
    assert result.version == 3 and set(widths) == {7}
    image = next(Path("images").glob("*/*/*"))
    assert quorate.load(result.name, plugins=[mine, ToyBackbone]).predict(image) == result.predict(image)


def test_run_takes_classes_of_all_families():
    result = quorate.run(asked(), method=Plain, codec=Fp16, verbose=False)
    experiment = result._events[0].facts["experiment"]
    assert (experiment["method"]["name"], experiment["codec"]["name"]) == (f"{__name__}:Plain", "fp16")


def test_two_classes_of_one_name_stay_apart():
    classes = [linear([]), linear([])]
    names = [name_of(own) for own in classes]
    assert [plugin_class("", name) for name in names] == classes
    assert name_of(classes[0]) == names[0]


@pytest.mark.parametrize("method", [nn.Linear, Plain(Plain.Params()), linear])
def test_what_is_no_plugin_class_is_a_mistake_of_the_user(method):
    with pytest.raises(quorate.ConfigError):
        quorate.train({}, method=method)
    with pytest.raises(quorate.ConfigError):
        quorate.run(asked(), method=method)


def test_a_bug_ends_the_run_at_its_first_call_with_its_own_exception(command):  # noqa: F811
    calls = []

    class Buggy(Method):
        def build(self, setting, group, generator):
            return nn.Linear(setting.dim, len(setting.classes))

        def train(self, client):
            calls.append(client.name)
            return client.incoming["wieght"]

    with pytest.raises(quorate.RunFailed) as caught:
        quorate.run(asked(), method=Buggy, verbose=False)
    place = traceback.extract_tb(caught.value.__cause__.__traceback__)[-1]
    assert len(calls) == 1 and "wieght" in place.line
    assert f"{Path(__file__).name}, line {place.lineno}" in str(caught.value)
    assert quorate.load("mine").details.code == "plugin_crashed"
    assert command("audit", "mine").code == 0


def test_a_module_that_fails_in_quorates_training_loop_stops_the_run_too():
    class Misshapen(linear([])):
        def build(self, setting, group, generator):
            return nn.Linear(setting.dim + 1, len(setting.classes))

    with pytest.raises(quorate.RunFailed) as caught:
        quorate.run(asked(), method={"name": Misshapen, "params": {"width": 1}}, verbose=False)
    assert isinstance(caught.value.__cause__, RuntimeError)


@pytest.mark.parametrize(
    ("source", "code", "place"), [(BUGGY, 1, 'mine.py", line 8'), ("\nimport absent_library", 2, "mine.py, line 2")]
)
def test_the_command_names_the_line_of_a_bug(command, source, code, place):  # noqa: F811
    Path("mine.py").write_text(source)
    Path("mine.yaml").write_text(yaml.safe_dump(asked(model="tiny", method="mine:Mine")))
    said = command("run", "mine.yaml", PYTHONPATH=str(Path.cwd()))
    assert said.code == code and place in said.err
