# A policy learns from pairs which words are preferred: docs/research/preferences.md.
name: letters
world: {name: letters, games: 64, steps: 16, epochs: 1}   # 64 new pairs for each update and rank
objective: dpo
model: {kind: mlp, hidden: [64]}
ranks: 2
batch: 64
steps: 1000
chunks: 1
optimizer: {rule: adam, hyper: {lr: 0.01}}
checkpoint: {every: 1000}
eval: {every: 100}
