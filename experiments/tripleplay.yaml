# TriplePlay trains a low-rank gate on a 4-bit base, and generates features of rare classes.
name: tripleplay
data: {name: icons, hold_out: [emoji]}
model: {backbone: {name: small}}
method: {name: tripleplay, params: {epochs: 5}}
rounds: {versions: 20, in_flight: 8, quorum: 6, floor: 4, grace_s: 2, deadline_s: 60}
codec: {name: fp16}
evaluate: {every: 5, final: true}
simulate:
  latency: {name: lognormal, params: {median_s: 1, sigma: 1}}
  dropout: 0.05
