name: j
federated: {clients: 1, rounds: 1, min_available_nodes: 1}
data: {name: local, schema: schema.json}
