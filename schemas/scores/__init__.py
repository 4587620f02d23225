"""The scores that owners report, and the figures computed from them."""
