# FedIns chooses among a pool of adapters for each image.
name: fedins
data:
  name: shapes
  params: {per_class: 40}
  hold_out: [sketch]
  partition: {name: dirichlet, params: {clients: 6, alpha: 1}}
model: {backbone: tiny}
method: {name: fedins}
rounds: {versions: 10, in_flight: 6, quorum: 5, floor: 3, grace_s: 2, deadline_s: 60}
codec: {name: fp16}
evaluate: {every: 5, final: true}
