name: given
model: {kind: mlp, hidden: [8], init: given.safetensors}
data: {name: digits}
ranks: 4
workers: 2
servers: 2
shards: 3
chunk: 256
batch: 16
steps: 400
checkpoint: {every: 100, keep: 2}
eval: {every: 500}
