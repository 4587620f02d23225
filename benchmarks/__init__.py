"""What Quorate costs and what its methods reach, measured: `make bench` writes docs/benchmarks.md.

The product imports nothing from here.
"""
