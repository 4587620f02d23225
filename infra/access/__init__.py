"""Who may say what: keys, signed tasks and answers, and a Redis user for each site (docs/deploy.md)."""
