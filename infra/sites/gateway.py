"""The gateway: HAProxy, which ends TLS on one public port and passes connections on to Redis or the S3.

It tells the two apart by the first byte, so one host name or an IP address is enough.

Of the S3 it exposes only what a grant needs. Stores read other headers and parameters as other operations, such as a
copy, and several have not checked the signature for those. So the rules list what may pass, and refuse the rest. The
store still has to check the signature itself.
"""

import errno
import re
import shutil
import socket
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from urllib.parse import urlsplit

from quorate.infra.disk.files import write_whole
from quorate.infra.local.local_servers import installed
from quorate.infra.network.listening import BOTH_FAMILIES, bindable
from quorate.infra.network.redis_urls import sentinels_of
from quorate.infra.sites._moves import move_to
from quorate.infra.sites.address import HostPort, PublicAddress
from quorate.infra.sites.certificates import check_certificate, own_certificate, private_certificate
from quorate.infra.sites.gateway_target import RedisTarget, primary_address
from quorate.schemas.errors import ConfigError, SettingsError

HEALTH = "/quorate-health"
"""The path at which anybody can ask whether the S3 behind the gateway answers."""

CONFIGURATION = """\
global
  maxconn 2000
  ssl-default-bind-options ssl-min-ver TLSv1.2{control}
defaults
  mode tcp
  option tcpka
  timeout connect 5s
  timeout client 1h
  timeout server 1h
frontend sites
  bind {listen.host}:{listen.port}{families} ssl crt server.pem
  stick-table type ipv6 size 10k expire 1m store conn_cur
  tcp-request connection track-sc0 src
  tcp-request connection reject if {{ sc0_conn_cur gt 1000 }}
  tcp-request inspect-delay 30s
  tcp-request content accept if {{ req.len gt 0 }}
  tcp-request content reject
  use_backend redis if {{ req.payload(0,1) -m str * }}
  default_backend s3
backend redis
  server redis {redis.host}:{redis.port}{redis_lookup}
backend s3
  mode http
  timeout http-request 30s
  http-request return status 200 if {{ path {health} }} {{ nbsrv(s3) gt 0 }}
  http-request return status 503 if {{ path {health} }}
  # One object of the bucket. No key needs an escape, an empty part, or a part that begins with a dot.
  acl in_bucket path_beg /{bucket}/
  acl plain_key url -m reg '^/[^/?]+(/[A-Za-z0-9_][A-Za-z0-9_.-]*)+[?]'
  http-request deny unless in_bucket plain_key
  # Workers write only into these folders. Commits and the loop's other records are JSON, and no upload is.
  acl reads method GET
  acl writes method PUT
  acl upload path_reg '^/[^/]+/runs/[^/]+/(updates|private|personal|own_model|start)/'
  acl record path_end .json
  http-request deny unless reads || writes upload !record
  # The parameters of a signature, in the order of the signer, and each at most once.
  acl signed query -m reg '^\
(X-Amz-Algorithm=AWS4-HMAC-SHA256&)?\
(X-Amz-Credential=[A-Za-z0-9_.~%-]+%2Fs3%2Faws4_request&)?\
(X-Amz-Date=[0-9]+T[0-9]+Z&)?\
(X-Amz-Expires=[0-9]+&)?\
(X-Amz-Security-Token=[A-Za-z0-9_.~%-]+&)?\
(X-Amz-SignedHeaders=host(%3Bif-none-match)?&)?\
X-Amz-Signature=[0-9a-f]+$'
  http-request deny unless signed
  # HTTP clients add these four by themselves, and the store does not need them.
  http-request del-header accept
  http-request del-header accept-encoding
  http-request del-header connection
  http-request del-header user-agent
  acl known_headers req.hdr_names -m reg '^((host|content-length|if-none-match)(,|$))+$'
  http-request deny unless known_headers
  http-request set-header if-none-match * if writes
  server s3 {s3.host}:{s3.port} check inter 5s fastinter 500ms downinter 500ms rise 1{s3_lookup}
{resolvers}"""

DOCKER_DNS = "127.0.0.11"
RESOLVERS = f"""\
resolvers docker
  nameserver docker {DOCKER_DNS}:53
"""
"""A container may have another address after a restart, and HAProxy by itself looks a name up only once."""


@dataclass(frozen=True)
class Gateway:
    """keys: the folder of keys. listen: by default the public port of all IPv4 addresses, and IPv6 if `public` is one.

    certificate, key: the user's; without them a private CA signs one.
    """

    keys: Path
    public: HostPort
    listen: HostPort | None = None
    certificate: Path | None = None
    key: Path | None = None

    @property
    def folder(self) -> Path:
        """Where its certificates and its configuration are."""
        return self.keys / "gateway"

    @property
    def bound(self) -> HostPort:
        """Where it listens."""
        host, port = self.listen or (BOTH_FAMILIES if ":" in self.public.host else "0.0.0.0", self.public.port)
        return HostPort(bindable(host), port)

    def prepare(self) -> PublicAddress:
        """Check that it can start, write its certificate, and note its address for invitations. Raises ConfigError."""
        haproxy()
        _check_port(self.bound)
        self.folder.mkdir(mode=0o700, parents=True, exist_ok=True)
        if self.certificate:
            pem, ca = own_certificate(self.certificate, self.key)
        else:
            pem, ca = private_certificate(self.folder / "private-ca.pem", self.public.host)
        write_whole(candidate := self.folder / "candidate.pem", pem)
        try:
            check_certificate(candidate, self.public.host, ca)
            candidate.replace(self.folder / "server.pem")  # only now, so that a bad certificate leaves the last one
        finally:
            candidate.unlink(missing_ok=True)
        write_whole(self.folder / "ca.pem", ca.encode())
        address = PublicAddress(address=str(self.public), ca=ca)
        move_to(self.keys, address)
        return address

    def command(self, redis_url: str, s3_url: str, control: Path | None = None) -> list[str]:
        """Write the configuration for these servers, and return the command that runs it.

        control: a socket on which HAProxy takes commands. Raises SettingsError, and StoreError if Sentinel is away.
        """
        bucket = urlsplit(s3_url).path.strip("/")
        if not re.fullmatch(r"[\w.-]+", bucket):
            raise SettingsError("the gateway needs an S3 in QUORATE_BLOBS", hint="e.g. http://minio:9000/quorate")
        redis, s3 = _redis_server(redis_url), _server(s3_url, "http", 80)
        lookups = {"redis_lookup": _lookup(redis.host), "s3_lookup": _lookup(s3.host)}
        lookups["resolvers"] = RESOLVERS if any(lookups.values()) else ""
        lookups["control"] = f"\n  stats socket '{control}' level admin" if control else ""
        lookups["families"] = " v4v6" if self.bound.host == BOTH_FAMILIES else ""
        text = CONFIGURATION.format(listen=self.bound, redis=redis, s3=s3, bucket=bucket, health=HEALTH, **lookups)
        self.folder.mkdir(mode=0o700, parents=True, exist_ok=True)
        write_whole(self.folder / "haproxy.cfg", text.encode())
        return [str(haproxy()), "-db", "-C", str(self.folder.absolute()), "-f", "haproxy.cfg"]


def haproxy() -> Path:
    """The program. Debian keeps it in a folder that only root has on its PATH. Raises ConfigError."""
    program = installed("haproxy") or shutil.which("haproxy", path="/usr/sbin:/usr/local/sbin")
    if program is None:
        raise ConfigError("a public address needs HAProxy, which is not installed", hint="apt install haproxy")
    return Path(program)


def moving_target(redis_url: str) -> RedisTarget | None:
    """What follows a Redis that Sentinel or a host name may move. None if HAProxy needs no help."""
    server = _redis_server(redis_url)
    is_fixed = re.fullmatch(r"[\d.]+|.*:.*|localhost", server.host) or _lookup(server.host)
    return None if is_fixed and sentinels_of(redis_url) is None else RedisTarget(redis_url, server)


def _redis_server(url: str) -> HostPort:
    has_tls = url.startswith("rediss")
    return (None if has_tls else primary_address(url)) or _server(url, "redis", 6379)


def _server(url: str, scheme: str, default_port: int) -> HostPort:
    parts = urlsplit(url)
    if parts.scheme != scheme or not parts.hostname:
        raise SettingsError(f"the gateway forwards to {scheme}://HOST:PORT, not to a URL with {parts.scheme}:")
    return HostPort(parts.hostname, parts.port or default_port)


def _lookup(host: str, etc: Path = Path("/etc")) -> str:
    """What makes HAProxy follow the address of a host, if that is another container."""
    with suppress(OSError, UnicodeDecodeError):
        fixed = (etc / "hosts").read_text(encoding="utf-8").split()
        is_service = re.fullmatch(r"[a-z][\w-]*", host) and host not in fixed
        if is_service and DOCKER_DNS in (etc / "resolv.conf").read_text(encoding="utf-8").split():
            return " resolvers docker resolve-prefer ipv4"
    return ""


def _check_port(address: HostPort) -> None:
    family = socket.AF_INET6 if ":" in address.host else socket.AF_INET
    try:
        socket.create_server(address, family=family, dualstack_ipv6=address.host == BOTH_FAMILIES).close()
    except OSError as e:
        hints = {errno.EACCES: "ports below 1024 need root: name another, as in HOST:8443"}
        hint = hints.get(e.errno or 0, "name another port, or another address with --listen")
        raise ConfigError(f"cannot listen on {address}: {(e.strerror or '').partition(' (')[0]}", hint=hint) from None
