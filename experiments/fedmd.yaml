# FedMD with two kinds of adapters, which learn from each other's answers about public images.
name: fedmd
data:
  name: shapes
  params: {per_class: 40}
  hold_out: [sketch]
  partition: {name: dirichlet, params: {clients: 12, alpha: 0.3}}
public: {name: shapes, params: {per_class: 10, seed: 77}}
model: {backbone: tiny}
method:
  name: fedmd
  params:
    digest_epochs: 5
    adapters:
      all: {adapter: gate}
      heads: {adapter: linear, clients: [client-0, client-1, client-2, client-3, client-4, client-5]}
rounds: {versions: 20, in_flight: 8, quorum: 6, floor: 4, grace_s: 2, deadline_s: 60}
evaluate: {every: 5, final: true}
simulate:
  latency: {name: lognormal, params: {median_s: 1, sigma: 1}}
  dropout: 0.05
