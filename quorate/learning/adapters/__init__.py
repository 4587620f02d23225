"""Plugins: the trainable models on top of a frozen CLIP, from features or images to logits."""
