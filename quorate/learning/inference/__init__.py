"""Serves a finished model: its adapter file, the classifier, and its form for ONNX."""
