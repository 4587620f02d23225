"""Words, numbers and status lines for people."""
