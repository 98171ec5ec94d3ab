# Two sites with the targets 0 and 2. Start the program twice, with two names.
name: sites
model: {kind: tensors, tensors: [{name: x, shape: [1]}]}
data: {name: local}
strategy: FedAvg
federated: {clients: 2, rounds: 12}
