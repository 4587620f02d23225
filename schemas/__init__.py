"""The contracts of Quorate, and the figures that follow from them. Nothing here needs torch.

Users write `experiment` and `policy`. Workers and the orchestrator send `messages` and `decisions`. A run stores
`run_records`, `events`, `report` and `adapter`. `scores/` has what owners report, and `from_events/` what is computed
from a journal. `errors` has all exceptions, and `advice` the flags and commands in their hints. Only `method_profile`
does I/O: it reads a method's source.

It may import no other package of Quorate.
"""
