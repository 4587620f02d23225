"""The coordinator's service, which owns submitted runs, so that they outlive terminals, crashes and reboots.

`submission` puts an experiment into the `spool`. The `supervisor` starts a `loop_process` for it, which leaves its
progress in the spool, where a `follower` reads it. `loop_watch` tells whether a loop hangs. Only `submission`
and `loop_process` import torch.
"""
