"""Uses a finished model: `open_model` opens one, and each folder has the work of one command."""
