# A linear probe with owners that answer at different speeds.
name: logistic
data: {name: icons, hold_out: [emoji]}
model: {backbone: {name: small}}
method: {name: logistic}
rounds: {versions: 20, in_flight: 12, quorum: 9, floor: 6}
simulate: {latency: {name: lognormal, params: {median_s: 1, sigma: 1}}}
