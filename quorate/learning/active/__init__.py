"""Active learning on tensors. It knows no file.

choice     which images to label next
held_out   which of the labelled images the owner's own model gets right
points     where images lie, and which are near copies
"""
