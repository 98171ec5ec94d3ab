# The claims that `go run ./examples/papers` tries, as changes to digits.yaml with 300 steps, or to `job`. With `first`, a
# job of these settings runs before; in `then`, MODEL is its model's file and RATE the learning rate.
- name: calibration
  curves: true
  measure: calibration error
  set: [data.keep=300, data.label_noise=0.2, steps=600]
  variants:
    - &plain {name: cross-entropy}
    - {name: mbls, set: [objective=mbls, objective.hyper.margin=6]}
    - {name: acls, set: [objective=acls, objective.hyper.margin=6]}
- name: calibrator
  measure: calibration error
  first: [data.keep=300, data.label_noise=0.2, optimizer.hyper.lr=0.03]
  then: [model.init=MODEL, optimizer.hyper.weight_decay=0]
  variants:
    - {name: as trained, then: [optimizer.hyper.lr=0, ranks=1]}
    - {name: correctness_aware, then: [objective=correctness_aware, objective.hyper.balanced=false]}
- name: rare-classes
  measure: accuracy
  set: [data.keep=200, data.tail=10]
  variants: [*plain, {name: balanced, set: [data.balance=true]}, {name: oko, set: [objective=oko]}]
- name: adaptive-ldr
  measure: accuracy
  set: [data.label_noise=0.6]
  variants: [*plain, {name: ldr, set: [objective=ldr]}, {name: aldr, set: [objective=aldr]}]
- name: ensemble
  measure: accuracy
  set: [data.name=reviews, data.keep=200, data.label_noise=0.15]
  variants: [*plain, {name: ensloss, set: [objective=ensloss]}]
- name: link
  measure: accuracy
  set: ["model={kind: softmax, hidden: []}", ranks=1]
  variants: [*plain, {name: legendretron, set: [objective=legendretron]}]
- name: rationales
  measure: accuracy
  set: [data.name=reviews, data.keep=200, "model={kind: softmax, hidden: []}"]
  variants: [*plain, {name: rationale_contrastive, set: [objective=rationale_contrastive]}]
- name: attacks
  measure: accuracy under attack
  set: [ranks=2]
  variants:
    - *plain
    - {name: comp_sum_adversarial, set: ["objective={rule: comp_sum_adversarial, hyper: {eps: 0.15, step: 0.05, iterations: 5}}"]}
    - {name: score, set: ["objective={rule: score, hyper: {eps: 0.15, step: 0.05, iterations: 5}}"]}
- name: ranking
  measure: NDCG of the first five
  set: [data.name=lists, "model={kind: softmax, hidden: []}", ranks=1]
  variants: [*plain, {name: neural_ndcg, set: [objective=neural_ndcg]}]
- name: auctions
  measure: welfare per auction
  set: [data.name=auctions, "model.hidden=[8]"]
  variants: [*plain, {name: ctr_welfare, set: [objective=ctr_welfare]}]
- name: returns
  measure: return per day in %
  set: [data.name=returns, "model={kind: softmax, hidden: []}"]
  variants: [*plain, {name: gmadl, set: [objective=gmadl]}]
- name: counterparts
  measure: decisions that differ for the counterpart
  set: [data.name=applicants, "model.hidden=[16]"]
  variants: [*plain, {name: antidote, set: [objective=antidote]}]
- name: groups
  measure: gap between the groups' acceptance rates
  set: [data.name=applicants, "model.hidden=[16]"]
  variants: [*plain, {name: road, set: [objective=road]}, {name: road with lambda 3, set: [objective=road, objective.hyper.lambda=3]},
    {name: road_features, set: [objective=road_features]}]
- name: guidance
  measure: guided samples near their centre
  set: [data.name=circle, "model.hidden=[64, 64]", steps=600, objective=cfg_diffusion]
  variants: [{name: usual loss, set: [objective.hyper.guidance=0]}, {name: cfg_diffusion}]
- name: width
  measure: chosen width
  set: ["model={kind: softmax, hidden: []}", ranks=2, objective=latency_nas]
  variants: [{name: lambda 0, set: [objective.hyper.lambda=0]}, {name: lambda 0.03}]
- name: worst-rank
  curves: true
  measure: loss of the worst class
  set: ["model={kind: softmax, hidden: []}", ranks=10, data.partition.kind=classes, data.partition.classes=1]
  variants:
    - {name: mean}
    - {name: upgrad, set: [aggregate.rule=upgrad]}
    - {name: spectral_risk, set: [aggregate.rule=spectral_risk]}
    - {name: group_dro, set: [aggregate.rule=group_dro]}
- name: memory
  curves: true
  measure: accuracy
  set: [ranks=2, data.partition.kind=classes, data.partition.classes=5]
  first: ["aggregate={rule: constant, hyper: {weights: [1, 0]}}"]
  then: [model.init=MODEL]
  variants:
    - {name: fine-tuning, then: ["aggregate={rule: constant, hyper: {weights: [0, 1]}}"]}
    - {name: gem, then: [aggregate.rule=gem]}
    - {name: replay, then: ["aggregate={rule: constant, hyper: {weights: [0.5, 0.5]}}"]}
    - {name: gem with replay, then: [aggregate.rule=gem, aggregate.hyper.replay=0.5]}
- name: instances
  measure: accuracy
  set: [data.keep=1024, ranks=16, batch=1, "model.hidden=[32]", "optimizer={rule: sgd, hyper: {lr: RATE}}", steps=128]
  rates: [0.03, 0.1, 0.3, 1, 3]
  variants: [{name: mean}, {name: upgrad, set: [aggregate.rule=upgrad]}]
- name: consolidation
  measure: accuracy
  set: ["model={kind: softmax, hidden: []}", ranks=1]
  first: &early ["data.only=[0, 1, 2, 3, 4]"]
  then: &late ["data.only=[5, 6, 7, 8, 9]", model.init=MODEL]
  variants:
    - {name: fine-tuning}
    - {name: aqc, set: [objective=aqc], then: &keeps [objective.past=MODEL, objective.hyper.lambda=10]}
    - {name: neural_consolidation, set: [objective=neural_consolidation], then: [objective.past=MODEL]}
    - {name: diagonal (EWC), set: [objective=aqc, objective.hyper.curvature=diagonal], then: *keeps}
- name: representations
  measure: accuracy of nearest neighbours
  set: [objective=sy_con, objective.hyper.form=simclr, ranks=1]
  first: *early
  then: *late
  variants: [{name: fine-tuning}, {name: sy_con, then: [objective.past=MODEL]}]
- name: adapters
  measure: accuracy
  first: *early
  then: ["model.adapters={rank: 4, from: MODEL}"]
  variants: [{name: adamw}, {name: coto, then: [optimizer.rule=coto, "optimizer.hyper={over: 225, base_hyper: {lr: RATE}}"]}]
- name: upsampling
  measure: accuracy
  first: [steps=30]
  variants: [{name: all alike}, {name: USEFUL, then: [data.upsample=MODEL]}]
- name: adaptation
  measure: loss after a step on the client
  job: |
    model: {kind: mlp, hidden: [32]}
    federated: {clients: 20, rounds: 30, fraction_train: 0.5, holdout: 0.3, partition: {kind: classes, classes: 2}, local: {epochs: 1, batch: 10}}
  rates: [0.03, 0.1, 0.3, 1]
  set: [federated.local.lr=RATE]
  variants:
    - {name: FedAvg}
    - {name: FOMAML, set: [strategy=FOMAML, federated.local.adapt=0.3]}
    - {name: MAML, set: [strategy=MAML, federated.local.adapt=0.3]}
- name: surrogates
  measure: test loss
  job: |
    model: {kind: softmax, hidden: []}
    federated: {clients: 2, rounds: 5, local: {epochs: 1, batch: 128}}
  rates: &wide [0.3, 1, 3, 10, 30]
  set: [federated.local.lr=RATE]
  variants: [{name: sgd}, {name: SSO, set: [federated.local.surrogate=10]}]
- name: predicted-gradients
  measure: test loss
  job: "{model: {kind: softmax, hidden: []}, steps: 40, ranks: 4, optimizer: {rule: sgd, schedule: {kind: constant}}}"
  rates: *wide
  variants: [{name: sgd, set: [optimizer.hyper.lr=RATE]}, {name: optex, set: [optimizer.rule=optex, optimizer.hyper.lr=RATE]}]
