# Secure aggregation: owners mask their updates, and the coordinator unmasks their sums.
name: masked
defaults: "0.39"
data: {name: icons, hold_out: [emoji]}
model: {backbone: small}
method: logistic
secure_aggregation: true
