"""How a site's owner stays in charge: the policy, approvals, the ledger, and the results that the site keeps.

`gate` is the place to start reading. Nothing here imports torch, so the owner's commands are quick.
"""
