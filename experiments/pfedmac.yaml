# pFedMac trains personal models, and sends sparse updates.
name: pfedmac
data: {name: icons, hold_out: [emoji]}
model: {backbone: {name: small}}
method: {name: pfedmac, params: {sent: 0.25, penalty_unit: step}}
rounds: {versions: 20, in_flight: 8, quorum: 6, floor: 4, grace_s: 2, deadline_s: 60}
codec: {name: sparse}
evaluate: {every: 5, final: true}
simulate:
  latency: {name: lognormal, params: {median_s: 1, sigma: 1}}
  dropout: 0.05
