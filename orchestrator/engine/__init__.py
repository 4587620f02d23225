"""One run, from the first task to the last version. `loop` calls the other parts, and all hold the same `run_state`.

The path of an update: `scheduler` chooses the clients, and `short_tasks` their steps; `decision_log` writes the
decision into the stream, `publisher` sends the tasks; `dispatch` takes in the answer, `admission` checks and accepts
it; `round_rule` closes the round, `aggregation` merges the updates, `versions` commits the result. With masks or
privacy, `protected_rounds` admits and merges them, and `running_sum` keeps a slow client's part. `sum_watch`
records who is in each sum.

The start: `startup` asks the sites what data they have and makes version 0, and `encoding` lets them fill their caches.
`early_start` says whether the rounds may begin without a slow site, and `registration` lets that site join later. After
a crash, or with `--resume`, `Loop.replay` continues from the last commit (`replay`).

What goes wrong: `liveness` notices dead workers. `dispatch` gives up clients that are silent until their deadline.
`decision_log` decides whether a task is sent again, `round_rule` whether a round is retried. `attendance`
pauses the run for sites that it needs, and `site_monitor` tells it which are offline. `stragglers` says which owners a
round needs and why, and when the run is on hold or has settled. `lost_tasks` tells monitors why a task was given up.
"""
