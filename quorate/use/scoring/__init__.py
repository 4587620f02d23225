"""`quorate evaluate`: scores a finished model on labelled images, here or at sites."""
