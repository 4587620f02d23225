# Oort asks the owners whose updates are most useful and arrive soonest.
name: oort
data: {name: icons, params: {by_team: false}, hold_out: [emoji], partition: {name: quantity, params: {clients: 24, alpha: 0.5}}}
model: {backbone: {name: small}}
method: {name: fedavg, params: {weight: uniform}}  # oort asks the larger owners more often already
selector: {name: oort, params: {most: 8}}
rounds: {versions: 20, in_flight: 8, quorum: 6, floor: 4, grace_s: 0.5, deadline_s: 60}
codec: {name: fp16}
evaluate: {every: 5, final: true}
simulate:
  latency: {name: lognormal, params: {median_s: 1, sigma: 1}}
  dropout: 0.05
