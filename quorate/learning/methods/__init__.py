"""Plugins: the federated methods, each with its client half and its server half in one class."""
