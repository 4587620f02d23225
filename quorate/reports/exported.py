"""What only an export knows about its model, and adds to the document of the run."""

from collections.abc import Sequence
from dataclasses import dataclass

from quorate.reports.attachments import ScoredModel
from quorate.schemas.adapter import AdapterFacts


@dataclass(frozen=True)
class Exported:
    """One model of a run.

    scored: what an attached result must have scored to lead. has_own_temperature: its owner has calibrated it.
    sources: sentences on the papers of its method and adapter. sends: what the method says that its updates hold.
    """

    facts: AdapterFacts
    scored: ScoredModel | None = None
    has_own_temperature: bool = False
    sources: Sequence[str] = ()
    sends: str = ""
