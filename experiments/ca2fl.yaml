# CA2FL keeps each owner's last update, and corrects buffered asynchronous rounds with them.
name: ca2fl
data: {name: icons, params: {by_team: false}, hold_out: [emoji], partition: {name: dirichlet, params: {clients: 12, alpha: 0.3}}}
model: {backbone: {name: small}}
method: {name: fedavg}
aggregator: {name: ca2fl}
rounds: {versions: 40, in_flight: 8, quorum: 4, floor: 2, refill: at_arrival, max_staleness: 8, staleness: constant}
codec: {name: fp16}
evaluate: {every: 10, final: true}
simulate:
  latency: {name: lognormal, params: {median_s: 1, sigma: 1}}
  dropout: 0.05
