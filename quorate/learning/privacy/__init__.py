"""The arithmetic of clipping, noise and masks, which owners and the orchestrator share."""
