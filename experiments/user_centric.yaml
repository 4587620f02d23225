# User-centric federated learning gives each owner its own mix of all updates.
name: user_centric
data: {name: icons, hold_out: [emoji]}
model: {backbone: {name: small}}
method: {name: user_centric}
rounds: {versions: 61, in_flight: 12, quorum: 9, floor: 4, grace_s: 2, deadline_s: 60}
codec: {name: fp16}
evaluate: {every: 20, final: true}
simulate:
  latency: {name: lognormal, params: {median_s: 1, sigma: 1}}
  dropout: 0.05
