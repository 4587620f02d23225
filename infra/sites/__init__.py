"""How sites reach a coordinator, and how the coordinator sees them: the gateway, invitations, events and status."""
