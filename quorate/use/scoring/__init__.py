"""`quorate evaluate`: scores a finished model on labelled images, here or at sites.

`evaluation` gets the answers, `seen` finds the images that the model has learned from, and `scores` and `intervals`
make the figures. They work on every answer. A run computes its scores from counts, because only counts leave a site.
"""
