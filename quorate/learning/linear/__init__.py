"""Linear models on frozen features: the solver of `logistic`, and the fits of one owner's images."""
