"""Atomic writes, locks and deletion."""
