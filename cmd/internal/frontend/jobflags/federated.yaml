# The job that `tributary simulate` runs, with FedAvg and with FedYogi: fifty clients
# who see few of the digits each, ten of them in a round.
# docs/federated.md explains it, docs/jobs.md every field.
name: federated
model: {kind: softmax}
data: {name: digits}
strategy: FedAvg
federated:
  clients: 50
  rounds: 30
  fraction_train: 0.2
  partition: {kind: dirichlet, alpha: 0.3}
  local: {epochs: 1, batch: 10, lr: 0.05}
