"""Records of a site's last start from formats 1 to 11. They say only whether the ledger had a line."""

from typing import Any


def demands(values: Any) -> Any:
    """Return today's form of what a site demanded."""
    if not (isinstance(values, dict) and "has_ledger" in values):
        return values
    others = {key: value for key, value in values.items() if key != "has_ledger"}
    return others | {"ledger_bytes": int(bool(values["has_ledger"])), "classes": None}
