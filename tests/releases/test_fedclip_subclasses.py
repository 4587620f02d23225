"""FedCLIP calls the methods of a subclass as in release 0.28."""

import copy

import pytest

from quorate.learning.local import LocalMethod
from quorate.learning.method import Traits
from quorate.learning.methods.fedclip import FedClip
from quorate.schemas.messages import ALL
from tests.support.toys import client, setting


class Recording(LocalMethod):
    calls = ()

    def build(self, *given):
        self.calls += ("build",)
        return super().build(*given)

    def restore(self, *given):
        self.calls += ("restore",)
        return super().restore(*given)

    def local(self, *given):
        self.calls += ("local",)
        return super().local(*given)

    def train(self, *given):
        self.calls += ("train",)
        return super().train(*given)


class Before(Recording, FedClip):
    traits = Traits()


class Behind(FedClip, Recording):
    pass


@pytest.mark.parametrize(
    ("subclass", "preset", "calls"),
    [
        (Before, "default", ("build", "train", "local", "restore", "build")),
        (Before, "narrow", ("train", "restore")),
        (Behind, "default", ("train", "restore")),
        (Behind, "narrow", ()),
    ],
)
def test_the_overrides_of_a_copy_are_called(subclass, preset, calls):
    method, of = copy.copy(subclass(FedClip.Params(preset=preset))), setting()
    method.train(client(of, "a", method.init(of).tensors[ALL]))
    assert method.calls == calls


def test_a_subclass_keeps_its_traits_and_its_own_training():
    method = Before(FedClip.Params())
    assert method.traits is Before.traits and not method.trains_together
