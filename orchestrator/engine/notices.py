"""The notices that the loop sends. Commands send them too, so they are in `storage.notices`."""

from quorate.orchestrator.storage.notices import NOTICE_S, send_last_notices, send_notices

__all__ = ["NOTICE_S", "send_last_notices", "send_notices"]
