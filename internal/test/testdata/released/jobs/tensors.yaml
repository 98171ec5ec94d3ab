name: tensors
model:
  kind: tensors
  tensors:
    - {name: weight, shape: [2]}
    - {name: bias, shape: [1], no_decay: true}
data: {name: none}
ranks: 3
workers: 2
servers: 2
steps: 1000
rank_state: true
optimizer: {rule: sgd, hyper: {lr: 0.05, momentum: 0.5}}
checkpoint: {every: 100, keep: 2}
