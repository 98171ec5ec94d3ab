# The comparisons of docs/research/preference-papers.md. `make papers` runs them.
- name: length-bias
  title: Labels that favour long answers
  job: letters.yaml
  set: [world.hyper.length_bias=0.6]
  seeds: &seeds [1, 2, 3, 4, 5]
  variants:
    - {name: DPO}
    - {name: "DPO, β = 0.02", set: [objective.hyper.beta=0.02]}
    - {name: SimPO, set: [objective=simpo]}
- name: cycle
  title: Preferences that go in a circle
  set: [world=letters, world.hyper.oracle=cycle, optimizer.hyper.lr=0.002]
  seeds: *seeds
  variants:
    - {name: iterated DPO, set: [optimizer.shadow.rate=1, optimizer.shadow.every=100]}
    - {name: DPO}
    - {name: INPO, set: [objective=inpo]}
    - {name: mirror descent, set: [objective=online_nash]}
    - {name: EGPO, set: [objective=online_nash, objective.hyper.algorithm=egpo, optimizer.rule=extragradient, optimizer.hyper.lr=0.01]}
- name: ensembles
  title: GRPO against reward models (25 % of their labels reversed)
  set: [world=letters, objective=grpo, world.hyper.oracle=pairs, world.hyper.flips=0.25, eval.every=50]
  seeds: *seeds
  variants:
    - {name: one model, set: [world.hyper.reward_model=single]}
    - {name: mean of 5, set: [world.hyper.reward_model=mean]}
    - {name: worst of 5 (WCO), set: [world.hyper.reward_model=wco]}
    - {name: mean less variance (UWO), set: [world.hyper.reward_model=uwo]}
- name: extrapolation
  title: Iterations with momentum
  job: letters.yaml
  set: [objective.hyper.beta=4, optimizer.shadow.rate=1, optimizer.shadow.every=100]
  seeds: *seeds
  variants:
    - {name: iterated DPO}
    - {name: "APO, α = 0.3", set: [optimizer.shadow.extrapolate=0.3]}
