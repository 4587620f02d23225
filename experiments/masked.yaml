# Secure aggregation: the coordinator sees only sums of updates.
name: masked
defaults: "0.38"
data: {name: icons, hold_out: [emoji]}
model: {backbone: small}
method: logistic
secure_aggregation: true
