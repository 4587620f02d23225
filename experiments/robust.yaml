# The median in place of the mean, which withstands two hostile owners.
name: robust
data: {name: icons, hold_out: [emoji]}
model: {backbone: {name: small}}
method: {name: fedavg}
aggregator: {name: median, params: {hostile: 2}}
rounds: {versions: 20, in_flight: 12, quorum: 9, floor: 5, grace_s: 2, deadline_s: 60}
codec: {name: fp16}
evaluate: {every: 5, final: true}
simulate:
  latency: {name: lognormal, params: {median_s: 1, sigma: 1}}
  dropout: 0.05
