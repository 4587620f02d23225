"""Gives each image an owner and a split, and keeps them from run to run."""
