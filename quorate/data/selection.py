"""The column of a table that says how each image came to be labelled.

`quorate label` writes it. A model chooses the images that it finds hard, so a score on them is too low. They may only
train. An empty cell marks a label that existed before, which keeps its role.
"""

SELECTION_COLUMN = "selection"
RANDOM = "random"
"""The image came from a random order that was fixed beforehand. It may test, validate and calibrate."""
ACTIVE = "active"
"""A model chose the image. It may only train."""

GROUP_COLUMN = "group"
"""The column of the patients in such a table."""
