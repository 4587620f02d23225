# Ridge regression, computed once from the owners' moments.
name: ridge
seed: 0
data: {name: shapes, params: {per_class: 40}, hold_out: [sketch], partition: {name: by_domain, params: {clients_per_domain: 4}}}
model: {backbone: tiny}
method: {name: ridge}
rounds: {versions: 2, in_flight: 12, quorum: 12, floor: 6, deadline_s: 1.5, staleness: constant}
codec: {name: raw}  # exact numbers: no lossy codec, no discount
evaluate: {every: 1}
simulate: {latency: {name: lognormal, params: {median_s: 1, sigma: 1}}}
