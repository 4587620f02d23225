"""One run, from its first task to its last version. docs/reference/architecture.md follows one round through it.

loop.py     reads, applies, decides, logs and performs, again and again
core/       the state, and the pure rules that change it and decide what comes next
modes/      rules that only some runs have, one in each file
effects/    all that touches Celery, Redis, S3, the journal or a tensor
"""
