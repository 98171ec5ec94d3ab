name: uneven
model: {kind: tensors, tensors: [{name: sums, shape: [128]}]}
data: {name: none}
chunk: 64
shards: 2
ranks: 2
workers: 2
servers: 2
steps: 60
staleness: -1
optimizer: {rule: sgd, hyper: {lr: 1}}
checkpoint: {every: 20, keep: 2}
