"""What a site agrees to: the `policy` of its site.yaml."""

from quorate.schemas.base import Frozen


class Policy(Frozen):
    """Which runs a site works for, and what it tells them. The default allows everything."""
