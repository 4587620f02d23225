# FedMD: owners share their answers about public images instead of models.
name: distillation
data: {name: shapes, params: {per_class: 40}, partition: by_domain}
public: {name: shapes, params: {per_class: 10, seed: 77}}
model: {backbone: small}
method: fedmd
