"""Input and output: the queue, the stores, files, settings and logs.

`queues/`, `object_store/` and `state_store/` each define an interface, and implement it for a single process and for
servers. `runtime` chooses by the `settings`. `sites/` and `access/` connect and admit sites, and `local/` starts
servers on this machine. `disk/`, `network/`, `formats/` and `terminal/` serve all layers, and `plugins` loads plugins.

It may import `schemas`, but not torch. Only this package imports celery, redis and minio.
"""
