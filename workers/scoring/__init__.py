"""Answers an evaluation task: counts and sums about an owner's test images.

`evaluator` is the place to start reading.
"""
