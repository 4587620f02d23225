"""What hides the owners' updates in a run (docs/privacy.md). `choice.protection_of` returns a run's one `Protection`.

kinds       one file for each protection. Its first lines say what leaves a site, so start reading there
base        what the rest of Quorate may ask a protection; `demands` has the records in which it answers
mechanism   its two halves: what an owner does to an update, and how the coordinator opens the updates
noised      what all kinds with noise share; `budget` and `accounting` say how much noise that takes
masked      what all kinds with masks share; `key_holder` is the second party, without which no sum is unmasked
conflicts   the settings under which a guarantee would not hold
label_rules the labels that too few owners record for masks to hide them
price       how much accuracy noise costs
steps       the arithmetic. Only this loads torch

A site does not rely on any of this: its gate checks what leaves against its own policy (`workers.governance`).

It may import `learning` and the layers below that (docs/reference/architecture.md).
"""

from quorate.infra import telemetry

telemetry.turn_off()
