"""What is computed from the events of a run."""
