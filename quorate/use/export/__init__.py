"""Exports an adapter as a folder that needs only torch and open_clip."""
