"""`loading_torch` hides the libraries from the garbage collector, and leaves it working."""

import gc
import sys
from unittest.mock import Mock

import pytest

from quorate.infra.libraries import loading_torch


@pytest.fixture(autouse=True)
def freeze(monkeypatch: pytest.MonkeyPatch) -> Mock:
    monkeypatch.setattr(gc, "freeze", called := Mock())
    return called


def test_the_collector_rests_during_the_imports_and_works_again_if_they_fail(freeze, monkeypatch):
    monkeypatch.delitem(sys.modules, "torch", raising=False)
    with pytest.raises(KeyboardInterrupt, match="at rest"), loading_torch():
        raise KeyboardInterrupt("at work" if gc.isenabled() else "at rest")
    assert gc.isenabled() and freeze.call_count == 1


def test_a_process_that_has_torch_is_left_alone(freeze, monkeypatch):
    monkeypatch.setitem(sys.modules, "torch", sys.modules.get("torch"))
    with loading_torch():
        assert gc.isenabled()
    assert not freeze.called
