"""A run's state and its stream, in Redis or in files."""
