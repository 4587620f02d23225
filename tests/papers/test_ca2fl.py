"""CA2FL (ICLR 2024) against its formula and invariants, numbers derived here."""

from pathlib import Path
from typing import Any

import pytest
import torch

from quorate import ConfigError
from quorate.orchestrator.aggregators.ca2fl import Ca2fl, CalibratedFold
from quorate.plugin import Tensors
from tests.support.product import plan
from tests.support.small_runs import SYNC, small
from tests.support.toys import paint


def aggregator(clients: int) -> Ca2fl:
    made = Ca2fl(Ca2fl.Params())
    made.meet({f"client-{i}": 1 for i in range(clients)})
    return made


def w(*numbers: float) -> Tensors:
    return {"w": torch.tensor(numbers, dtype=torch.float32)}


def folded(made: Ca2fl, updates: dict[str, Tensors], kept: Tensors, last: dict[str, Tensors]) -> CalibratedFold:
    fold = made.fold(kept)
    for client, update in updates.items():
        if client in last:
            fold.recall(client, last[client])
        fold.add(client, update, 7.0, 0.3)  # weights and discounts have no say
    return fold


def test_three_versions_of_four_clients_by_hand() -> None:
    made = aggregator(4)
    # 1: a sends 4, b sends 8; nothing is cached. v = 0 + (4 + 8) / 2 = 6; the sum of last ones is 12.
    one = folded(made, {"a": w(4), "b": w(8)}, {}, {})
    assert one.result()["w"].tolist() == [6.0] and one.kept["w"].tolist() == [12.0]
    # 2: a sends 2, c sends 10. v = 12 / 4 + ((2 - 4) + (10 - 0)) / 2 = 7; the sum is 12 - 2 + 10 = 20.
    two = folded(made, {"a": w(2), "c": w(10)}, one.kept, {"a": w(4), "b": w(8)})
    assert two.result()["w"].tolist() == [7.0] and two.kept["w"].tolist() == [20.0]
    # 3: a sends 2 once more: v = 20 / 4 + 0 = 5, what everybody's last one says, and not 2.
    three = folded(made, {"a": w(2)}, two.kept, {"a": w(2), "b": w(8), "c": w(10)})
    assert three.result()["w"].tolist() == [5.0] and three.kept["w"].tolist() == [20.0]


def test_with_every_client_in_every_version_it_is_the_plain_mean() -> None:
    made, kept, last = aggregator(3), dict[str, torch.Tensor](), dict[str, Tensors]()
    draw = torch.Generator().manual_seed(1)
    for _ in range(4):
        sent = {c: {"w": torch.randn(5, generator=draw)} for c in ("a", "b", "c")}
        fold = folded(made, sent, kept, last)
        mean = torch.stack([u["w"].double() for u in sent.values()]).mean(dim=0)
        assert torch.allclose(fold.result()["w"].double(), mean, atol=1e-6)
        kept, last = fold.kept, sent


def test_the_sum_is_that_of_everybodys_last_update_also_if_one_sends_twice() -> None:
    made = aggregator(2)
    fold = made.fold({})
    fold.add("a", w(4), 1.0, 1.0)
    fold.add("a", w(6), 1.0, 1.0)  # of two bases
    fold.add("b", w(1), 1.0, 1.0)
    assert fold.result()["w"].tolist() == pytest.approx([11 / 3])
    assert fold.kept["w"].tolist() == [7.0]


def test_two_updates_of_one_owner_are_both_calibrated_by_the_cache_before_the_version() -> None:
    # a's last update was 2, b's 8. v = 10 / 2 + ((4 - 2) + (6 - 2)) / 2 = 8. FLGo has 6 - 4 there, and gets 7.
    fold = folded(aggregator(2), {"a": w(4)}, w(10), {"a": w(2)})
    fold.add("a", w(6), 1.0, 1.0)
    assert fold.result()["w"].tolist() == [8.0] and fold.kept["w"].tolist() == [14.0]


# --- plans


@pytest.fixture(scope="module")
def images(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return paint(tmp_path_factory.mktemp("images"))


BUFFERED = {**SYNC, "quorum": 2, "floor": 1, "refill": "at_arrival", "max_staleness": 6, "staleness": "constant"}


def planned(images: Path, rounds: dict[str, Any], **changes: Any) -> Any:
    return small(images, aggregator={"name": "ca2fl"}, rounds=rounds, **changes)


def test_what_cannot_be_is_one_sentence(images: Path) -> None:
    with pytest.raises(ConfigError, match="corrects for staleness itself"):
        plan(planned(images, {**BUFFERED, "staleness": "sqrt"}))
    with pytest.raises(ConfigError, match="corrects for staleness itself"):
        plan(planned(images, {**BUFFERED, "apply": "mix"}))
    with pytest.raises(ConfigError, match="works for a single model"):
        plan(planned(images, SYNC, method={"name": "licfl"}))
