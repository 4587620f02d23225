"""Builds the samples of photographs from their public sources: `python -m benchmarks.samples SOURCES OUT [SET...]`.

catalogue  each set's sources, encoding and checksum
listing    reads the lists of file names in lists/
labels     the tables of the multi-label sets, from the sources' label files
building   writes a set, and computes its checksum
"""
