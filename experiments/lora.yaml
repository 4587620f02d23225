# FedAvg with LoRA adapters inside the image tower.
name: lora
data: {name: icons, hold_out: [emoji]}
model: {backbone: {name: small}}
method: {name: fedavg, params: {adapter: lora, lr: 0.001, weight_decay: 0.0}}
rounds: {versions: 10, in_flight: 8, quorum: 6, floor: 4, grace_s: 2, deadline_s: 60}
codec: {name: fp16}
evaluate: {every: 5, final: true}
simulate:
  latency: {name: lognormal, params: {median_s: 1, sigma: 1}}
  dropout: 0.05
