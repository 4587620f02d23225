# The owners may only query the model. They learn to change its inputs, and each maps its scores to its own.
# Here the black box is CLIP's last step. docs/methods/zoopfl.md shows how to query a whole model or a service.
name: zoopfl
data:
  name: shapes
  params: {per_class: 40}
  hold_out: [sketch]
  partition: {name: by_domain, params: {clients_per_domain: 2}}
method: {name: zoopfl}
rounds: {versions: 10, in_flight: 6, quorum: 5, floor: 3, grace_s: 2, deadline_s: 60, max_staleness: 2}
codec: {name: fp16}
evaluate: {every: 5, final: true}
