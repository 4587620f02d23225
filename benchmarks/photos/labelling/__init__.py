"""Measures `quorate label` for docs/reference/measurements.md.

__main__   the share of labels that it needs beside random choice
coverage   how often the interval of the accuracy so far holds
speed      the time for the next batch among 100,000 images
product    whether `pooled`, which scores the labels, equals a run of `logistic`
"""
