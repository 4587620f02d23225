# FedCLIP on drawn shapes and the tiny bundled CLIP, with slow and absent owners.
name: shapes
seed: 0
data: {name: shapes, params: {per_class: 40}, split: stratified, hold_out: [sketch], partition: {name: by_domain, params: {clients_per_domain: 4}}}
model: {backbone: {name: tiny, params: {}}, prompts: ["a picture of a {}"], classes: null}  # null: all that the owners name
method: {name: fedclip, params: {preset: default}}
rounds: {versions: 20, in_flight: 8, quorum: 6, floor: 4, grace_s: 2, deadline_s: 60, refill: at_close, staleness: sqrt, apply: delta, server_lr: 1.0, retries: 3}
selector: {name: uniform, params: {}}
aggregator: {name: mean, params: {}}
codec: {name: fp16, params: {}}
transforms: []
evaluate: {every: 5, final: true}
simulate: {latency: {name: lognormal, params: {median_s: 1, sigma: 1}}, dropout: 0.05, time_scale: 0.2}  # virtual in process
sites: null  # null: all owners are simulated
start_s: 600  # how long to wait until at least `floor` owners are described
