"""Turns images into frozen features."""
