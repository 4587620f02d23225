"""Gives each image an owner and a split, and keeps them from run to run.

The split of a run is a `table` with a row for each image. `owners` draws it as for a first run, and `owner_rows` turns
the owners into rows and back. `run_split` then takes three steps:

1. `taking_over` finds the parts and folds that earlier runs or the data have decided.
2. `dealing` gives the other units their parts and folds.
3. `guard` leaves out of the scores each image whose unit a model has learned from.

`split_records` stores the table and reads it back, so later tasks decide nothing. Under privacy per image or group, a
hash takes the place of the first two steps (`private_records`).
"""
