"""The present state of a federation, as `runs`, `site list` and the live page show it. It only reads."""
