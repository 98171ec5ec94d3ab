# The job that `tributary up` runs: a small network learns handwritten digits.
# docs/jobs.md explains every field.
name: digits
model: {kind: mlp, hidden: [128]}
data: {name: digits}
seed: 1
ranks: 4
workers: 4
servers: 3
batch: 32
steps: 600
optimizer:
  rule: adamw
  hyper: {lr: 0.01, weight_decay: 0.3}
  schedule: {kind: cosine, warmup: 20}
checkpoint: {every: 100, keep: 2}
eval: {every: 50}
