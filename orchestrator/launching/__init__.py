"""Starts a run in this process, with its name, its signals and its monitors."""
