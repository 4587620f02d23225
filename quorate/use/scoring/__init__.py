"""`quorate evaluate`: scores a finished model on labelled images, here or at sites.

`evaluation` gets the answers, and `seen` finds the images that the model has learned from. `scores` counts the answers
as a run does, and makes the figures with the same code.
"""
