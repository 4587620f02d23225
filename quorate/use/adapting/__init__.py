"""`quorate adapt`: a site's own model from a finished one and a few labelled images. Nothing leaves this machine.

`adaptation` encodes and scores the images, `check` cross-validates, `learning.linear.few_labels` fits the model, and
`export.adapted_export` writes it.
"""
