"""The features of images and texts, kept on disk and shared by worker processes."""
