# AdaFL asks more owners as the run goes on, and prefers those whose models differ most.
name: adafl
data: {name: icons, hold_out: [emoji]}
model: {backbone: {name: small}}
method: {name: fedavg}
selector: {name: adafl, params: {start: 0.25, end: 0.75, stages: 3, over: 20}}
rounds: {versions: 20, in_flight: 12, quorum: 8, floor: 1, grace_s: 2, deadline_s: 60}
codec: {name: fp16}
evaluate: {every: 5, final: true}
simulate:
  latency: {name: lognormal, params: {median_s: 1, sigma: 1}}
  dropout: 0.05
