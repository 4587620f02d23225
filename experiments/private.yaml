# Differential privacy for each of a hundred owners, with secure aggregation.
name: private
data: {name: icons, params: {by_team: false}, hold_out: [emoji], partition: {name: iid, params: {clients: 100}}}
model: small
method: {name: fedavg, params: {adapter: linear, optimiser: sgd, lr: 0.05, weight_decay: 0}}
rounds: {versions: 5, in_flight: 100, quorum: 100, floor: 75, clients_per_task: 25, deadline_s: 300}
privacy: {epsilon: 8, delta: 1.0e-5, unit: client, clip: 0.2, participations: 5}
secure_aggregation: true
evaluate: {every: 0}
