"""`quorate predict`: the answers of a model for image files, one by one or by group."""
