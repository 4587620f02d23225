"""Active learning on tensors. It knows no file.

archive    an owner's images with the labels so far, and its own model
choice     which images to label next; `variety` keeps out near copies and further images of a patient
held_out   which of the labelled images the own model gets right
points     short vectors whose distances say which images are alike
"""
