# Secure aggregation: owners mask their updates, and the coordinator unmasks their sums.
name: masked
data: {name: icons, hold_out: [emoji]}
model: {backbone: small}
method: logistic
secure_aggregation: true
