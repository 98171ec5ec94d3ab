name: j
workers: 1
federated: {clients: 2, rounds: 2}
