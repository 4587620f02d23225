# Gaussian discriminant analysis, computed once from the owners' moments.
name: gda
data: {name: icons, hold_out: [emoji]}
model: {backbone: {name: small}}
method: {name: gda}
rounds: {versions: 2, in_flight: 12, quorum: 12, floor: 6, deadline_s: 1.5, staleness: constant}
codec: {name: raw}  # exact numbers: no lossy codec, no discount
evaluate: {every: 1}
simulate: {latency: {name: lognormal, params: {median_s: 1, sigma: 1}}}
