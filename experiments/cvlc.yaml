# FedCLIP with Fed-CVLC, which compresses each update to two bits per number.
name: cvlc
data: {name: icons, hold_out: [emoji]}
model: {backbone: {name: small}}
method: {name: fedclip}
rounds: {versions: 20, in_flight: 8, quorum: 6, floor: 4, grace_s: 2, deadline_s: 60}
codec: {name: cvlc, params: {bits: 2.0}}
evaluate: {every: 5, final: true}
simulate:
  latency: {name: lognormal, params: {median_s: 1, sigma: 1}}
  dropout: 0.05
