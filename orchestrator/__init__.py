"""Leads a run, from its experiment to its report. `run` is the place to start reading.

experiment  from a YAML file to a checked plan
engine      the loop: whom to ask, what to accept, when to close; `selectors` and `aggregators` are its plugins
storage     commits, the journal and the lease; `outcome` computes the report from them, and `audit` checks them
launching   starts a run in this process; `service` owns submitted runs, and `monitoring` watches a run
simulation  delays and absences of simulated owners

The loop never loads a backbone and never reads images: what needs either goes to a worker as a task.

It may import `workers` only where tests/project/test_architecture.py lists it, and all layers below that.
"""

from quorate.infra import telemetry

telemetry.turn_off()
