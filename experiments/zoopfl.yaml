# ZooPFL adapts the inputs and outputs of a CLIP that it can only query.
name: zoopfl
data:
  name: shapes
  params: {per_class: 40}
  hold_out: [sketch]
  partition: {name: by_domain, params: {clients_per_domain: 2}}
model: {backbone: tiny}
method: {name: zoopfl}
rounds: {versions: 10, in_flight: 6, quorum: 5, floor: 3, grace_s: 2, deadline_s: 60}
codec: {name: fp16}
evaluate: {every: 5, final: true}
