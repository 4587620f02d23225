"""What a worker does with a task, from the message in the queue to the uploaded update.

`worker` is the place to start reading. `client_tasks` trains on what `task_inputs` reads, and leaves evaluation to
`scoring`. `blob_client` downloads and uploads, and `failures` decides whether the task may be sent again.
"""
