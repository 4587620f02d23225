# FedCLIP with simulated owners that are slow or never answer.
name: stragglers
data: {name: icons, hold_out: [emoji]}
model: {backbone: small}
method: {name: fedclip, params: {epochs: 5}}  # more epochs, because each owner has few images
simulate: {latency: {name: lognormal, params: {median_s: 1, sigma: 1}}, dropout: 0.05}
