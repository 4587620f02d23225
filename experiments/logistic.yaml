# The recommended method: logistic regression over the images of all owners. A round closes with 9 of the 12 owners, and
# the others count when they answer.
name: logistic
data: {name: icons, hold_out: [emoji]}
model: {backbone: {name: small}}
method: {name: logistic}
rounds: {versions: 20, in_flight: 12, quorum: 9, floor: 6}
simulate: {latency: {name: lognormal, params: {median_s: 1, sigma: 1}}}
