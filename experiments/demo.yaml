# Icons by twelve design teams, each an owner; the emoji of two more teams are held out. FedCLIP on the bundled CLIP
# `small`. Who is slow and who never answers is simulated.
name: demo
seed: 0
data: {name: icons, hold_out: [emoji]}
model: {backbone: {name: small, params: {}}, prompts: ["a picture of a {}"], classes: null}  # null: all that the owners name
method: {name: fedclip, params: {preset: default, epochs: 5}}
rounds: {versions: 40, in_flight: 8, quorum: 6, floor: 4, grace_s: 2, deadline_s: 60, refill: at_close, max_staleness: 2, staleness: sqrt, apply: delta, server_lr: 1.0, retries: 3}
selector: {name: uniform, params: {}}
aggregator: {name: mean, params: {}}
codec: {name: fp16, params: {}}
transforms: []
evaluate: {every: 10, final: true}
simulate: {latency: {name: lognormal, params: {median_s: 1, sigma: 1}}, dropout: 0.05, time_scale: 0.2}  # virtual in process
sites: null  # null: all owners are simulated
start_s: 600  # how long to wait until at least `floor` owners are described
