name: tables
model: {kind: tensors, tensors: [{name: bias, shape: [1]}]}
ranks: 2
workers: 2
servers: 2
replicas: 2
steps: 300
optimizer: {rule: sgd, hyper: {lr: 0.05}}
embeddings:
  user: {dim: 2, rule: adagrad, hyper: {lr: 0.1}, expire: 100}
checkpoint: {every: 100, keep: 2}
