# A small job for trying strategies: ten of 50 clients a round, each with a skewed part of the digits.
name: federated-digits
model: {kind: softmax}
data: {name: digits}
eval: {every: 10}
federated:
  clients: 50
  rounds: 100
  fraction_train: 0.2
  partition: {kind: dirichlet, alpha: 0.3}
  local: {epochs: 1, batch: 10, lr: 0.05}
