name: private
model: {kind: softmax}
data: {name: digits}
workers: 2
servers: 2
federated:
  clients: 200
  rounds: 40
  fraction_train: 0.05
privacy: {epsilon: 4, delta: 1.0e-4, clip: 1}
