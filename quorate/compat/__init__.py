"""Wrappers for names that earlier releases offered. `old_paths` and `old_names` lead here; no other module does."""
