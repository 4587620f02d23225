# PerAda trains a personal adapter for each owner, and distils the shared one.
name: perada
data:
  name: shapes
  params: {per_class: 40}
  hold_out: [sketch]
  partition: {name: dirichlet, params: {clients: 12, alpha: 0.3}}
public: {name: shapes, params: {per_class: 10, seed: 77}}
model: {backbone: tiny}
method: {name: perada, params: {distilled: 10}}
rounds: {versions: 20, in_flight: 8, quorum: 6, floor: 4, grace_s: 2, deadline_s: 60, keep_latest: false}
codec: {name: fp16}
evaluate: {every: 5, final: true}
simulate:
  latency: {name: lognormal, params: {median_s: 1, sigma: 1}}
  dropout: 0.05
