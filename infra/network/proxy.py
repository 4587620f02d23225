"""Opens a worker's connections through an HTTP proxy, with CONNECT. TLS runs inside the tunnel, from end to end.

The proxy applies to the whole process, because kombu, redis and urllib3 each open their own connections.
"""

import base64
import http.client
import socket
from urllib.parse import SplitResult, unquote, urlsplit

TIMEOUT_S = 10.0
"""Seconds in which the proxy must answer."""

_proxy: SplitResult | None = None


class ProxyError(OSError):
    """The proxy has opened no tunnel. The message contains no password."""


def use(url: str) -> None:
    """Open all further connections to Redis and S3 through this proxy; directly if the URL is empty."""
    global _proxy  # noqa: PLW0603
    _proxy = urlsplit(url) if url else None


def tunnel(host: str, port: int) -> socket.socket | None:
    """A socket to a server through the proxy, which resolves the name. None without a proxy. Raises ProxyError."""
    if _proxy is None:
        return None
    connection = http.client.HTTPConnection(_proxy.hostname or "", _proxy.port or 80, timeout=TIMEOUT_S)
    target = f"[{host}]:{port}" if ":" in host else f"{host}:{port}"
    headers = {"Host": target}
    if _proxy.username is not None:
        credentials = unquote(f"{_proxy.username}:{_proxy.password or ''}")
        headers["Proxy-Authorization"] = f"Basic {base64.b64encode(credentials.encode()).decode()}"
    connection.set_tunnel(host, port, headers)
    try:
        connection.connect()
    except (OSError, http.client.HTTPException) as e:
        connection.close()
        raise ProxyError(f"QUORATE_PROXY opens no tunnel to {target}: {_reason(e)}") from None
    opened: socket.socket = connection.sock
    opened.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
    return opened


def proxy_error(error: BaseException | None) -> str:
    """Why the proxy has opened no tunnel, if that caused the error; otherwise empty."""
    while error is not None and not isinstance(error, ProxyError):
        inner = next((a for a in error.args if isinstance(a, BaseException)), None)  # as urllib3 nests them
        error = inner or error.__cause__ or error.__context__
    return str(error or "")


def _reason(error: Exception) -> str:
    if not isinstance(error, OSError):
        return "it does not speak HTTP"
    text = error.strerror or str(error).replace("Tunnel connection failed:", "it answers")
    return "".join(filter(str.isprintable, text[:100]))
