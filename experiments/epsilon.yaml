# Differential privacy for each image, with secure aggregation.
name: epsilon
data: {name: shapes, params: {per_class: 100}, partition: by_domain}
model: {backbone: small}
method: logistic
privacy: {epsilon: 3, unit: image}
secure_aggregation: true
