"""Reads the labelled images of `evaluate`, `adapt` and `review`.

source           reads a folder, a table or an experiment as `init` does; `true_labels` fits its labels to a model
trained_reading  takes over the columns and class names of a model's run, and names them as options
for_model        finds that run, and is where `evaluate` and `adapt` start
"""
