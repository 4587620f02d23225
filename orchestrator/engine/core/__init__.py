"""The rules of a run, without any input or output: no store, clock, journal or torch.

`state` is all that a run knows. `apply` changes it by one of the `facts`, and nothing else changes it. `decide` reads
it, and returns `actions` or a wait. `rules` is what stays the same throughout a run, and `mode` is how a mode changes
them. The other modules answer questions about the state:

    owners       who may be asked, who is needed, and how far a round is
    round_rule   whether a round closes, waits or is retried
    stragglers   for which slow owners a round stays open, and when the model has settled
    variants     how several models share the versions
    site         the record of a site; `site_status` derives its status
    pauses       when the run pauses for absent sites, and how long
    admission    why an update cannot count
    start        the stages before version 0

These words have one meaning each:

    offline      a site that owes an answer, and has shown no sign of life for a while
    expected     a site that is offline or still encodes, but whose place the run keeps
    absent       a site that a pause would be for; in a simulation, a client that is away
    required     a task for which a round stays open beyond its deadline, for any reason
    awaited      a client that a mode requires while it is live; `Demand` also explains `needed` and `members`
    pause        the run cannot make its next version, or get its last scores, without an absent site
    hold         the run could end, but an expected site may still improve the model
"""
