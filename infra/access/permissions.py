"""What the Redis user of a site may do, as ACL rules.

Each command is allowed only on the keys that it is meant for, so a site cannot change the type of a key that the loop
reads. It has no scripts, which could block the server, and no channels, which carry Celery's commands and events.
"""

from quorate.infra.access.keyring import Member
from quorate.infra.queues.bus import KEYS, queue
from quorate.infra.state_store.redis_state import key
from quorate.infra.state_store.state import claim_name, site_beat


def user_name(site: str) -> str:
    """The Redis user of a site."""
    return f"quorate.site.{site}"


def inbox(member: str, run: str) -> str:
    """The Redis stream for a member's answers. It is not the run's stream, which XADD could trim."""
    return f"quorate:inbox:{member}:{{{run}}}"


def rules(site: str, member: Member) -> list[str]:
    """The arguments of ACL SETUSER after the name. They replace all that the user had before."""
    return [
        *("reset", "on", "resetchannels", "+ping", "+select"),
        *(f"#{keys.password_sha256}" for keys in member.generations),
        f"(+brpop ~{KEYS}{queue(site)})",
        f"(+xadd +expire ~{inbox(site, '*')})",
        f"(+set ~{key('*', 'beat', site_beat(site, '*'))})",
        f"(+set +get +pttl +del ~{key(claim_name(site), 'lease')})",
    ]


def acl_line(site: str, member: Member) -> str:
    """The user as a line of an ACL file or of redis.conf."""
    return " ".join(["user", user_name(site), *rules(site, member)])
