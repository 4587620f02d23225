"""Moved."""

from quorate.schemas.from_events.retrieval import retrieval_at as retrieval_at  # noqa: PLC0414
