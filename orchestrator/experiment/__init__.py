"""From an experiment file to a checked plan.

`loader` reads the file. `resolution` lists the steps that complete it, and `best_settings` has each method's defaults.
`compatibility` refuses plugins that do not go together, and `preflight` checks the data and the backbone before a run.
"""
