"""Plugins that turn a source of images into `Images`. `quorate/data` reads the files (tables: `image_tables`)."""
