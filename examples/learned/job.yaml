# The training that the example's rules learn on; mu_lo learns on an mlp with hidden: [8, 8].
name: learned
steps: 40
ranks: 1
workers: 1
batch: 32
model: {kind: softmax, hidden: []}
data: {name: digits}
optimizer: {schedule: {kind: constant}}
