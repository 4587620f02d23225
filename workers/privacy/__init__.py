"""A client's part of differential privacy and secure aggregation (docs/privacy.md).

`protected_update` turns an update into what is sent. `clipping`, `noise`, `fixed_point` and `masks` are its steps, and
the orchestrator uses them too. Privacy per image or group adds `units`, and `answers`, which bounds a site's spending.
"""
