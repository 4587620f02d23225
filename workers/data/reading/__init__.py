"""Reads folders and tables."""
