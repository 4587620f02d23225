"""Plugins that turn a source of images into `Images`. `data.reading` reads folders and tables for them."""
