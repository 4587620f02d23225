"""The servers' part of differential privacy and secure aggregation (docs/privacy.md).

`budget` does the accounting. `mechanism` turns protected updates into a step of the model, and `masked_sum` removes
their masks. `key_holder` is the second party, which `key_holder_server` serves and `key_holder_client` calls.
"""
