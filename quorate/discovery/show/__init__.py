"""Step 3: says what was read, and writes the experiment. Start reading at `new_experiment`."""
