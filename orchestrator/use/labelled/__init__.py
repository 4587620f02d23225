"""Reads the labelled images of `evaluate`, `adapt` and `review`."""
