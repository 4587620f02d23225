"""The policy of a site in a test whose subject is not its level of protection."""

from quorate.schemas.experiment import SiteData
from quorate.schemas.policy import Policy

CHOOSING = {"protection", "epsilon", "masks", "same_members"}


def unprotected(policy=None):
    """The keys of a policy with the level `none`, unless they choose one themselves. A `Policy` stays as it is."""
    if isinstance(policy, Policy):
        return policy
    keys = dict(policy or {})
    return keys if any(keys.get(key) for key in CHOOSING) else keys | {"protection": "none"}


def site_data(**keys):
    """`SiteData` with such a policy."""
    return SiteData(**keys | {"policy": unprotected(keys.get("policy"))})
