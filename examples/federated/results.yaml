# The comparisons of docs/research/federated-results.md. `make bench-federated-results` runs them.
# Each variant takes its rates from the grid by the seed `tune`, and is measured with `seeds`.
- name: mnist
  title: MNIST, Dirichlet(0.1)
  job: images.yaml
  set: [data.name=mnist]
  tune: 100
  seeds: [1, 2, 3]
  variants:
    - {name: FedAvg, set: [strategy=FedAvg], grid: {federated.local.lr: [0.1, 0.3, 1], optimizer.hyper.lr: [0.3, 1, 3]}}
    - {name: FedAvgM, set: [strategy=FedAvgM], grid: {federated.local.lr: [0.1, 0.3, 1], optimizer.hyper.lr: [0.03, 0.1, 0.3]}}
    - {name: FedAdagrad, set: [strategy=FedAdagrad], grid: {federated.local.lr: [0.1, 0.3, 1], optimizer.hyper.lr: [0.03, 0.1, 0.3]}}
    - {name: FedAdam, set: [strategy=FedAdam], grid: &forgetful {federated.local.lr: [0.1, 0.3, 1], optimizer.hyper.lr: [0.003, 0.01, 0.03]}}
    - {name: FedYogi, set: [strategy=FedYogi], grid: *forgetful}
- name: fashion
  title: Fashion-MNIST, Dirichlet(0.1)
  job: images.yaml
  set: [data.name=fashion-mnist]
  tune: 100
  seeds: [1, 2, 3]
  variants:
    - {name: FedAvg, set: [strategy=FedAvg], grid: {federated.local.lr: [0.03, 0.1, 0.3], optimizer.hyper.lr: [0.3, 1, 3]}}
    - {name: FedAvgM, set: [strategy=FedAvgM], grid: {federated.local.lr: [0.03, 0.1, 0.3], optimizer.hyper.lr: [0.03, 0.1, 0.3]}}
    - {name: FedAdagrad, set: [strategy=FedAdagrad], grid: {federated.local.lr: [0.03, 0.1, 0.3], optimizer.hyper.lr: [0.03, 0.1, 0.3]}}
    - {name: FedAdam, set: [strategy=FedAdam], grid: &fashion {federated.local.lr: [0.03, 0.1, 0.3], optimizer.hyper.lr: [0.003, 0.01, 0.03]}}
    - {name: FedYogi, set: [strategy=FedYogi], grid: *fashion}
- name: iid
  title: MNIST dealt out like cards, 2NN
  job: iid.yaml
  tune: 100
  seeds: [1, 2, 3]
  target: 0.97
  variants:
    - {name: FedAvg, grid: {federated.local.lr: [0.1, 0.2, 0.4]}}
- name: stragglers
  title: synthetic(1, 1) with stragglers
  job: stragglers.yaml
  tune: 100
  seeds: [1, 2, 3]
  variants:
    - {name: "0 %, FedAvg"}
    - {name: "0 %, FedProx", set: [federated.local.mu=1]}
    - {name: "50 % dropped, FedAvg", set: [federated.fraction_train=0.167]}
    - {name: "50 % kept, μ = 0", set: [federated.local.stragglers=0.5]}
    - {name: "50 % kept, FedProx", set: [federated.local.stragglers=0.5, federated.local.mu=1]}
    - {name: "90 % dropped, FedAvg", set: [federated.fraction_train=0.034]}
    - {name: "90 % kept, μ = 0", set: [federated.local.stragglers=0.9]}
    - {name: "90 % kept, FedProx", set: [federated.local.stragglers=0.9, federated.local.mu=1]}
- name: play
  title: tinyshakespeare, by role
  job: play.yaml
  tune: 100
  seeds: [1, 2, 3]
  variants:
    - {name: FedAvg, set: [strategy=FedAvg], grid: {federated.local.lr: [0.3, 1, 3], optimizer.hyper.lr: [0.3, 1, 3]}}
    - {name: FedAvgM, set: [strategy=FedAvgM], grid: {federated.local.lr: [0.3, 1, 3], optimizer.hyper.lr: [0.03, 0.1, 0.3]}}
    - {name: FedAdagrad, set: [strategy=FedAdagrad], grid: {federated.local.lr: [0.3, 1, 3], optimizer.hyper.lr: [0.1, 0.3, 1]}}
    - {name: FedAdam, set: [strategy=FedAdam], grid: &play {federated.local.lr: [0.3, 1, 3], optimizer.hyper.lr: [0.01, 0.03, 0.1]}}
    - {name: FedYogi, set: [strategy=FedYogi], grid: *play}
