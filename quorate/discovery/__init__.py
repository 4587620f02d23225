"""Finds out how a user's images and labels are laid out, for `quorate init`. It takes three steps.

propose   lists the fields (folder levels, parts of names, columns), and gives them roles: a `Reading` with a `Recipe`
check     reads the images by that recipe, as a run would: a `Trial`, and a `Finding` for each doubt or piece of advice
show      turns both into lines, the list of fields and the YAML file

A step imports only earlier ones, and the shared modules `reading`, `options` and `twins`. Start reading at `decision`,
which runs the first two steps, and asks the user if a doubt is grave.

It may import `status` and the layers below that (docs/reference/architecture.md).
"""

from quorate.infra import telemetry

telemetry.turn_off()
