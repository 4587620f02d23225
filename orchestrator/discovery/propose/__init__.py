"""Step 1: lists the fields of a user's files, and proposes recipes for them. Start reading at `search`."""
