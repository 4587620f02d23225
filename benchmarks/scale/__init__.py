"""What a run costs on large sets of images, whose features are made up."""
