"""Computes report.json from the journal."""
