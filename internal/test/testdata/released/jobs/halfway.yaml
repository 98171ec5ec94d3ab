name: halfway
model: {kind: tensors, tensors: [{name: bias, shape: [128]}]}
chunk: 64
shards: 2
ranks: 2
workers: 2
servers: 2
steps: 60
optimizer: {rule: sgd, hyper: {lr: 0.05, momentum: 0.5}}
embeddings:
  user: {dim: 2, rule: adagrad, hyper: {lr: 0.1}}
checkpoint: {every: 20, keep: 2}
