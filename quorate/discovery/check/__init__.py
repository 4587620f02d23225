"""Step 2: reads the images by a recipe (`trial`), and looks for signs that it is wrong (`all_findings`)."""
