"""The facts of a model card, written by hand."""

from quorate.schemas.adapter import AdapterFacts
from quorate.schemas.report import Accuracies, Report
from quorate.schemas.run_records import Event
from quorate.use.export import model_card


def event(name: str, client: str | None = None, version: int = 0, **facts: object) -> Event:
    return Event(event=name, at=0, wall=0, version=version, client=client, facts=facts)


def told(*events: Event, **changes: object) -> model_card.CardData:
    facts: dict[str, object] = {
        "method": {"name": "fedclip"}, "classes": ["cat", "dog"], "prompts": ["a {}"], "backbone": {"name": "tiny"},
        "backbone_fingerprint": "0" * 64, "run": "r", "version": 1, "sha256": "1" * 64,
    }  # fmt: skip
    report = Report(
        run="r", status="finished", version=1, seconds=1, accuracy=Accuracies(), bytes_up=0, bytes_down=0,
        wasted_share=0, mean_staleness=0, ledger={}, closed_without={}, encodes=0, adapter_sha256=None, seed=0,
        code_version="0", backbone_fingerprint="",
    )  # fmt: skip
    return model_card.CardData(AdapterFacts.model_validate(facts | changes), report, events, None, 4_000)


SPLIT = {"train": 6, "val": 2, "test": 4}
DESCRIBED = event(
    "described",
    clients={"a": SPLIT, "b": SPLIT},
    held_out=["s"],
    domains={"a": ("photo",), "b": ("photo",), "s": ("sketch",)},
)
