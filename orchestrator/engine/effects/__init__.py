"""All that touches Celery, Redis, S3, the journal or a tensor. An effect reads the state, and never changes it.

Instead it yields facts. The loop applies each before the effect goes on, so the effect then sees the new state.

    inbox        reads the stream and the heartbeats (`liveness`), and replays after a crash (`replay`)
    startup      makes version 0: `registration` reads what sites hold, and `encoding` lets them fill their caches
    rounds       performs the actions of the rounds, with the parts below
    publisher    sends a task through Celery
    admission    checks the updates in a manifest (`update_checks`)
    aggregation  merges them; with masks or privacy through `protected_rounds` and `running_sum`
    versions     stores the result, and commits it
    refinement   lets a worker go on with a merged model
    delivery     hands out the last version as soon as it has its scores

`awaited_clients` says in words for whom the run waits, and `lost_tasks` tells Celery's monitors what it has given up.
"""
