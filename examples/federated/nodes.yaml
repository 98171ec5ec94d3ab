# A small job for trying decentralised rules: a ring of 16 nodes, each with a skewed part of the digits.
name: nodes
decentralized: {rule: dsgd, topology: ring, nodes: 16, partition: {kind: dirichlet, alpha: 0.3}}
