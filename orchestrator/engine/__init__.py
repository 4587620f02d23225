"""One run, from the first task to the last version. `loop` calls the other parts, and all hold the same `run_state`.

The path of an update: `scheduler` chooses the clients, and `short_tasks` their steps; `decision_log` writes the
decision into the stream, `publisher` sends the tasks; `dispatch` takes in the answer, `admission` checks and accepts
it; `round_rule` closes the round, `aggregation` merges the updates, `versions` commits the result. With masks or
privacy, `protected_rounds` admits and merges them, and `running_sum` keeps a slow client's part. `sum_watch`
records who is in each sum.

The start: `startup` asks the sites what data they have and makes version 0, and `encoding` lets them fill their caches.
`early_start` says whether the rounds may begin without a slow site, and `registration` lets that site join later. After
a crash, or with `--resume`, `Loop.replay` continues from the last commit (`replay`).

Waiting: the start (`startup_tasks`) and the rounds (`dispatch`) both wait through `listener`, and `awaited_clients`
says for whom. `site_status` has the status of each site, and `next_step` says what the start or the rounds do next.

What goes wrong: `liveness` notices dead workers, and `site_monitor` offline sites. `listener` repeats their tasks,
and `attendance` pauses the rounds for them. `round_rule` says whether a round is retried, and `stragglers` which owners
it needs and why. `lost_tasks` tells monitors why a task was given up.
"""
