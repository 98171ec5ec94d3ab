# Four nodes in a ring with the targets 0, 2, 4 and 6. Two processes share them.
name: nodes
workers: 2
model: {kind: tensors, tensors: [{name: x, shape: [1]}]}
data: {name: none}
decentralized: {rule: dsgd, topology: ring, nodes: 4, rounds: 20}
