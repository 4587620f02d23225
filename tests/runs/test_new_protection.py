"""A protection is one file, which owners and the coordinator find by themselves."""

import sys

import pytest
import torch

from quorate.compute.tensors import flatten
from quorate.protection import kinds
from tests.support.hospitals import BACKBONE, SITES, Federation, joint_only, painted
from tests.support.product import Commits, FileBlobs, unpack

PAD = 100.0
PADDED = f"""
from dataclasses import replace

from quorate.protection.kinds.plain import Plain
from quorate.protection.mechanism import Mechanism, Protected


class Padded(Plain):
    @classmethod
    def applies(cls, experiment):
        return True

    def mechanism(self, method):
        return Pads(self.experiment, method)


class Pads(Mechanism):
    adds_up = True

    def protect(self, job, outgoing):
        return Protected({{name: t + {PAD} for name, t in outgoing.update.tensors.items()}})

    def open(self, at, arrivals):
        padded = super().open(at, arrivals)
        return replace(padded, step={{name: t - {PAD} for name, t in padded.step.items()}})
"""


@pytest.fixture
def add_protection(tmp_path, monkeypatch):
    def add(source):
        (folder := tmp_path / "kinds").mkdir()
        (folder / "padded.py").write_text(source)
        monkeypatch.setattr(kinds, "__path__", [*kinds.__path__, str(folder)])

    yield add
    sys.modules.pop(f"{kinds.__name__}.padded", None)


def test_a_protection_in_one_new_file_changes_what_two_sites_send_and_not_the_model(tmp_path, add_protection):
    def run(name):
        """The mean of each update as it is stored, and the last model."""
        sites, means = Federation(tmp_path / name, images), []

        def look_at_updates(event):
            if event.event == "committed" and event.version:
                counted = Commits("r", blobs := FileBlobs(sites.root / "blobs")).last().counted
                means.extend(float(flatten(unpack(blobs.get(found.update))).mean()) for found in counted)

        return means, sites.run(asked, watch=look_at_updates).tensors

    images = painted(tmp_path / "images")
    rounds = {"versions": 2, "in_flight": 2, "quorum": 2, "floor": 2, "keep_latest": False}
    method = {"name": "fedavg", "params": {"weight": "uniform"}}
    asked = joint_only(rounds, sites=SITES[:2], method=method, model={"backbone": BACKBONE, "standardise": False})
    plain_means, plain_model = run("plain")
    add_protection(PADDED)
    padded_means, padded_model = run("padded")
    assert len(plain_means) == 4
    assert padded_means == pytest.approx([mean + PAD for mean in plain_means], abs=1e-3)
    torch.testing.assert_close(padded_model, plain_model, atol=1e-3, rtol=0)
