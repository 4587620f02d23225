# Icons by twelve design teams, each an owner; the emoji of two more teams are held out. FedCLIP on the bundled CLIP
# `small`. Who is slow and who never answers is simulated.
name: demo
data: {name: icons, hold_out: [emoji]}
model: {backbone: small, prompts: ["a picture of a {}"]}
method: {name: fedclip, params: {epochs: 5}}
rounds: {versions: 40, in_flight: 8, quorum: 6, floor: 4, deadline_s: 60, min_updates: 0}  # 0: no round waits for a lost update
evaluate: {every: 10}
simulate: {latency: {name: lognormal, params: {median_s: 1, sigma: 1}}, dropout: 0.05, time_scale: 0.2}  # virtual in process
