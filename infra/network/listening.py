"""The address `::`, on which a server accepts connections of IPv4 and of IPv6."""

import socket

BOTH_FAMILIES = "::"


def bindable(host: str) -> str:
    """The host to bind. On a machine without IPv6, both families are all addresses of IPv4."""
    return "0.0.0.0" if host == BOTH_FAMILIES and not socket.has_dualstack_ipv6() else host
