"""`quorate adapt`: a site's own model from a finished one and a few labelled images. Nothing leaves this machine."""
