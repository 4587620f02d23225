"""Immutable bytes under keys, in S3 or in files."""
