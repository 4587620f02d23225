"""What methods need to train under noise: clipped gradients, noisy sums, and the `routes` that they may take."""
