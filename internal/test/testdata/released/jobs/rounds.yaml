name: rounds
model: {kind: softmax}
data: {name: digits}
strategy: FedAvg
workers: 2
servers: 2
federated:
  clients: 10
  rounds: 120
checkpoint: {every: 2, keep: 2}
