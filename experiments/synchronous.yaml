# FedCLIP with rounds that wait for every owner.
name: synchronous
seed: 0
data: {name: shapes, params: {per_class: 20}, hold_out: [sketch], partition: {name: by_domain, params: {clients_per_domain: 2}}}
model: {backbone: tiny}
method: {name: fedclip, params: {preset: default}}
rounds: {versions: 6, in_flight: 6, quorum: 6, floor: 6, grace_s: 0, deadline_s: 120, max_staleness: 0}
codec: {name: fp16}
evaluate: {every: 0}
