"""Step 2: reads the images by a recipe, and looks for signs that it is wrong. Start reading at `trial`."""
