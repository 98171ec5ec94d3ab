name: simulated
model: {kind: softmax}
data: {name: digits}
strategy: FedYogi
federated:
  clients: 20
  rounds: 40
  fraction_train: 0.5
