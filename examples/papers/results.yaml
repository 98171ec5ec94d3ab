# The comparisons of docs/research/claims.md. `make papers` runs them. Each variant takes its
# rate from the grid by the seed `tune`, and is measured with `seeds`.
- name: wrong-labels
  title: Losses that resist wrong labels (60 % of the training labels drawn at random)
  job: digits.yaml
  set: [data.label_noise=0.6]
  tune: 100
  seeds: [1, 2, 3, 4, 5]
  variants:
    - {name: cross-entropy, grid: &rates {optimizer.hyper.lr: [0.001, 0.003, 0.01]}}
    - {name: "comp-sum, τ = 1.7", set: [objective=comp_sum, objective.hyper.tau=1.7], grid: *rates}
    - {name: LDR, set: [objective=ldr], grid: *rates}
    - {name: NCE + RCE, set: [objective=active_passive, objective.hyper.beta=10], grid: *rates}
- name: averaged-weights
  title: Averaged weights (40 % of the training labels drawn at random, constant rate)
  job: digits.yaml
  set: [data.label_noise=0.4, optimizer.schedule.kind=constant]
  tune: 100
  seeds: [1, 2, 3, 4, 5]
  variants:
    - {name: last weights, grid: *rates}
    - {name: "averaged, rate 0.02", set: [optimizer.shadow.rate=0.02], grid: *rates}
- name: conflicts
  title: Ranks with two classes each
  job: digits.yaml
  set: [ranks=5, data.partition.kind=classes]
  tune: 100
  seeds: [1, 2, 3, 4, 5]
  variants:
    - {name: mean, grid: *rates}
    - {name: UPGrad, set: [aggregate.rule=upgrad], grid: *rates}
    - {name: MGDA, set: [aggregate.rule=mgda], grid: *rates}
