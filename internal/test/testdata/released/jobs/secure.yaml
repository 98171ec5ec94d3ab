name: secure
model: {kind: mlp, hidden: [8]}
data: {name: local}
servers: 2
federated: {clients: 3, rounds: 100, min_available_nodes: 3}
