# FedLALR gives each owner an adaptive learning rate of its own.
name: fedlalr
data: {name: icons, hold_out: [emoji]}
model: {backbone: {name: small}}
method: {name: fedlalr, params: {lr: 0.0003}}
rounds: {versions: 20, in_flight: 8, quorum: 6, floor: 4, grace_s: 2, deadline_s: 60}
codec: {name: fp16}
evaluate: {every: 5, final: true}
simulate:
  latency: {name: lognormal, params: {median_s: 1, sigma: 1}}
  dropout: 0.05
