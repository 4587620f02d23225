# LICFL finds cohorts of similar owners, and trains a model for each.
name: licfl
data:
  name: shapes
  params: {per_class: 40}
  hold_out: [sketch]
  partition: {name: by_domain, params: {clients_per_domain: 4}}
model: {backbone: tiny}
method: {name: licfl, params: {weight: images}}
rounds: {versions: 40, in_flight: 12, quorum: 9, floor: 4, grace_s: 2, deadline_s: 60}
codec: {name: fp16}
evaluate: {every: 10, final: true}
simulate:
  latency: {name: lognormal, params: {median_s: 1, sigma: 1}}
  dropout: 0.05
