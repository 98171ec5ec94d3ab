# The source of docs/research/papers.md. TestPapersPage checks it against the registries and writes the page with -update.
#
# A section names every entry of its registry, in `full` or in `simplified`. In `command`, NAME stands for the entry and
# WORLD for the environment of an objective. `settings` are appended to the command, `commands` and `takes` replace
# the section's values, and `sources` replace the registry's. `others` are methods without an entry of their own. Every row
# also needs its paper's title in titles.yaml.
#
# TestPapersCommands runs every command, which must end with status 0. These fields cover `others` too:
#
# * `expect` is the section's expectation, and `expects` replace it. "FIGURE >= NUMBER" or "FIGURE <= NUMBER" bounds a measure
#   of the run's summary.json, or else the number that this text labels in the output, where … stands for any text.
#   "status 0, because REASON" expects nothing more.
# * `switches` are settings that turn a method's switch or later phase off. They must change the model.
# * `unchanged` says why a row has the model of the default job, `tributary up`. All other rows must have another digest.
# * `files` say what FILE stands for.

- kind: optimizer
  command: tributary up --set optimizer.rule=NAME
  expect: accuracy >= 0.6
  input: PyTorch, data file
  full: [adadelta, adafactor, adagrad, adahessian, adam, adam_lazy, adamax, adamp, adamw, adamw_paper, ag_nonconvex, amsgrad, c_adamw, c_lion, delayed_nesterov,
    dot, dsgd, exadam, exp_gradient, extragradient, fedadagrad, fedadam, feddyn, fedyogi, ftrl, gravity, lamb, lamb_clip, lion, mime_lite, moe_bias, momo,
    momo_adam, muon, nadam, nag4, nag_gs, normalized_gd, oasis, radam, rmsprop, runge_kutta, sam, sania_adagrad_sqr, sania_adam_sqr, scaffold,
    schedule_free_adamw, schedule_free_sgd, sgd, sgdp, sgdw, sophia_g, swats, torch_adafactor, yogi]
  simplified:
    aog: the formula is recalled
    cgo: exact for one rank; several ranks take the mean of their directions
    coto: each pair of adapters rests by itself, not layer by layer
    l2o_pa: without the authors' weights; the example trains a small network
    learned: without the authors' weights; the example trains a small network
    mu_lo: without the authors' weights; the example trains a small network, and `model.kind=mup` is the model in μP
    o2nc: the optimistic variant is missing
    optex: all ranks take the gradient at the last point of a chain, not at its points in parallel; the base rule is gradient descent
    optimistic: two of the step sizes are recalled, and the ensemble for dynamic regret is missing
    sania_hutchinson: the start of the average of samples is ours
    spider: the steps have a fixed length, and the last parameters are the result
  commands:
    aog: tributary up --set objective=saddle
    cgo: tributary up --set objective=saddle --set optimizer.rule=cgo
    coto: "tributary up --set model.adapters.rank=4 --set model.adapters.from=FILE --set optimizer.rule=coto --set optimizer.hyper.over=450"
    dot: tributary up --set optimizer.rule=dot --set distill.teacher=FILE --set 'distill.hidden=[128]'
    exp_gradient: tributary up --set objective=nash --set optimizer.rule=exp_gradient
    fedadagrad: tributary simulate examples/federated/digits.yaml --set strategy=FedAdagrad
    fedadam: tributary simulate examples/federated/digits.yaml --set strategy=FedAdam
    feddyn: tributary simulate examples/federated/digits.yaml --set strategy=FedDyn
    fedyogi: tributary simulate examples/federated/digits.yaml --set strategy=FedYogi
    l2o_pa: go run ./examples/learned -rule l2o_pa FILE
    learned: go run ./examples/learned FILE
    mime_lite: tributary simulate examples/federated/digits.yaml --set strategy=MimeLite
    moe_bias: tributary rules moe_bias
    mu_lo: "tributary up --set 'model={kind: mup, hidden: [128, 128]}' --set optimizer.rule=mu_lo --set 'optimizer.hyper={features: momenta, step: 0.1, hidden: fc2.weight, scale: 1}' --set optimizer.hyper.weights=@FILE"
    scaffold: tributary simulate examples/federated/digits.yaml --set strategy=SCAFFOLD
  settings:
    ag_nonconvex: --set optimizer.hyper.lambda=0.0001 --set optimizer.hyper.lr=0.1
    dsgd: --set optimizer.hyper.lr=10 --set optimizer.hyper.k0=100
    ftrl: "--set model.kind=softmax --set 'optimizer.schedule={kind: constant, warmup: 0}'"
    nag4: --set optimizer.hyper.lr=0.3
    swats: --set optimizer.hyper.switch_rel=0.01
  files:
    - {rows: [coto, dot, LoRA], path: first/model.safetensors, commands: [tributary up --dir first]}
    - {rows: [USEFUL], path: early/model.safetensors, commands: [tributary up --set steps=50 --dir early]}
    - {rows: [l2o_pa, learned], path: weights.json}
    - {rows: [mu_lo], path: weights.json, commands: [go run ./examples/learned -rule mu_lo -mup FILE]}
  switches:
    delayed_nesterov: --set optimizer.hyper.momentum=0
    swats: --set optimizer.hyper.switch_eps=0 --set optimizer.hyper.switch_rel=0
  unchanged: {adamw: it is the default rule}
  sources:
    mime_lite: Karimireddy et al., arXiv:2008.03606
    sgd: Robbins and Monro, 1951; as in torch/optim/sgd.py
    spider: Fang et al., NeurIPS 2018, arXiv:1807.01695; Chen et al., ICML 2023, arXiv:2303.02854
  takes:
    cgo: PyTorch, built-in problem
    exp_gradient: PyTorch, built-in problem
    feddyn: PyTorch (a TorchClient), data file
    mime_lite: data file
    moe_bias: PyTorch (your loop pushes the experts' loads)
    scaffold: PyTorch (a TorchClient), data file
  expects:
    aog: residual <= 0.02
    cgo: residual <= 0.15
    exp_gradient: exploitability <= 0.03
    l2o_pa: on new seeds <= 1
    learned: on new seeds <= 1
    moe_bias: status 0, because no built-in model has experts, so the command only prints the rule
    OptEx with parallel gradients: loss after…steps <= 1
    Optimistic mirror descent, exp-concave: residual <= 0.25
    Beta-GD: accuracy >= 0.9
  others:
    - {name: Beta-GD, source: "Chen, Zhou, Liang and Lu, ICML 2023, arXiv:2303.02854",
       command: tributary up --set optimizer.rule=normalized_gd --set optimizer.hyper.power=0.667 --set optimizer.hyper.lr=0.1}
    - {name: EXAdam with a growing step, source: "Adly, arXiv:2412.20302, first version; the second withdraws this step",
       command: tributary up --set optimizer.rule=exadam --set optimizer.hyper.growing=true}
    - {name: AdaHessian with block averages, source: "Yao et al., AAAI 2021, arXiv:2006.00719",
       command: tributary up --set optimizer.rule=adahessian --set optimizer.hyper.block=8}
    - {name: Averaged weights, source: "Polyak and Juditsky, 1992", command: tributary up --set optimizer.shadow.rate=0.02}
    - {name: LoRA, source: "Hu et al., arXiv:2106.09685", command: tributary up --set model.adapters.rank=4 --set model.adapters.from=FILE, takes: data file,
       simplified: "the factor alpha/rank is 1"}
    - {name: OptEx with parallel gradients, source: "Shu et al., arXiv:2402.11427", command: tributary run -n 4 examples/numpy/optex.py,
       takes: your gradient function in numpy, simplified: "the base rule is gradient descent, and each push is as large as the history"}
    - {name: μP, source: "Yang et al., arXiv:2203.03466", command: tributary up --set model.kind=mup, takes: data file,
       simplified: "only an mlp, in the form of μLO; only `mu_lo` scales the steps of hidden matrices"}
    - {name: USEFUL, source: "arXiv:2404.17768", command: tributary up --set data.upsample=FILE, takes: data file}
    - {name: "Optimistic mirror descent, exp-concave", source: "Chen et al., arXiv:2302.04552", simplified: the step size is recalled,
       command: "tributary up --set objective=saddle --set 'optimizer={rule: optimistic, hyper: {mode: exp_concave}, project: ball}'"}

- kind: aggregation
  command: tributary up --set aggregate.rule=NAME
  expect: accuracy >= 0.6
  input: PyTorch, data file
  full: [a_gem, adaptive_clipping, agnostic, aligned_mtl, arc, bloop, bulyan, cagrad, centered_clipping, config, config_pair, consensus, constant, dualproj,
    fedbuff, fednova, fltrust, gem, geometric_median, graddrop, group_dro, imtl_g, krum, m_config, mda, mean, mean_around_median, median, mgda, min_norm,
    monna, multi_krum, nash_mtl, nnm, norm_clipping, pcgrad, prospect, qffl, random, rda, smea, spectral_risk, sum, trimmed_mean, upgrad]
  simplified:
    igb: the first version; IGBv2 below learns the weights by reinforcement
    paretoda: only the linear program; ParetoDA below has the target loss and its refinement
  settings:
    bulyan: --set ranks=7
    centered_clipping: --set aggregate.hyper.tau=0.5
    config_pair: --set ranks=2
    fedbuff: --set federated.latency.median=10s --set federated.latency.spread=0.5
    krum: --set ranks=5
    multi_krum: --set ranks=5
    norm_clipping: --set aggregate.hyper.c=0.5
  commands:
    fedbuff: tributary simulate examples/federated/digits.yaml --set strategy=FedBuff
    fednova: tributary simulate examples/federated/digits.yaml --set strategy=FedNova
    qffl: tributary simulate examples/federated/digits.yaml --set strategy=QFedAvg
  switches:
    fedbuff: --set aggregate.hyper.power=0
    igb: --set aggregate.hyper.base_steps=1000000
  unchanged: {mean: it is the default rule}
  takes: {fednova: "PyTorch (a TorchClient), data file", qffl: data file}
  expects:
    IGBv2: held-out losses <= 0.05
    ParetoDA: ParetoDA…accuracy on the target >= 0.3
    Jacobian descent by instance: accuracy >= 0.9
  others:
    - {name: IGBv2, source: "Dai, Fei and Lu, UAI 2023, arXiv:2307.15429", command: tributary run -n 1 examples/pytorch/igb.py, takes: built-in problem}
    - {name: Replay with projection, source: TimmHess/TwoComplementaryPerspectivesCL, command: tributary up --set aggregate.rule=a_gem --set aggregate.hyper.replay=0.5}
    - {name: Jacobian descent by instance, source: "Quinton and Rey, arXiv:2406.16232",
       command: tributary up --set ranks=16 --set batch=1 --set aggregate.rule=upgrad --set optimizer.rule=sgd --set optimizer.hyper.lr=0.1}
    - {name: ParetoDA, source: "Lv et al., NeurIPS 2021, arXiv:2112.04137", command: tributary run -n 1 examples/pytorch/pareto_da.py, takes: built-in problem,
       simplified: "the refinement follows the abstract's Bayes rule, from which the authors' code differs"}

- kind: federated
  command: tributary simulate examples/federated/digits.yaml --set strategy=NAME
  expect: accuracy >= 0.6
  input: PyTorch, data file
  full: [FedAvg, FedAvgM, FedProx, FedAdagrad, FedAdam, FedYogi, SCAFFOLD, FedDyn, FedNova, MimeLite, QFedAvg, Reptile, MAML, FOMAML, FedBuff, FedMedian,
    FedTrimmedAvg]
  settings:
    FedBuff: --set federated.latency.median=10s --set federated.latency.spread=0.5
  takes: {SCAFFOLD: "PyTorch (a TorchClient), data file", FedDyn: "PyTorch (a TorchClient), data file",
    FedNova: "PyTorch (a TorchClient), data file", MimeLite: data file, MAML: data file, FOMAML: data file,
    FedProx: "PyTorch (your loop adds the term), data file"}
  others:
    - {name: DiLoCo, source: "Douillard et al., arXiv:2311.08105", command: tributary simulate examples/diloco/learners.yaml}
    - {name: "[DP-FedAvg](../privacy.md)", source: "McMahan et al., arXiv:1710.06963",
       command: "tributary simulate examples/federated/digits.yaml --set federated.partition.kind=iid --set federated.clients=300
        --set federated.local.lr=1 --set 'privacy={epsilon: 2, delta: 1e-4, clip: 1}'"}
    - {name: SSO, source: "arXiv:2302.02607", command: tributary simulate examples/federated/digits.yaml --set federated.local.surrogate=10, takes: data file}
    - {name: "Decentralised SGD, with annealing", source: "Swenson et al., JMLR 2022", command: tributary simulate examples/federated/nodes.yaml --set decentralized.rule=dsgd_annealed,
       takes: data file}
    - {name: "D-PSGD, adapt-then-combine, gradient tracking", source: "arXiv:1705.09056; Sayed, arXiv:1205.4220; Nedić et al., arXiv:1607.03218",
       command: tributary simulate examples/federated/nodes.yaml --set decentralized.rule=gradient_tracking, takes: data file}

- kind: loss
  command: tributary up --set objective=NAME
  expect: accuracy >= 0.6
  full: [acls, active_passive, aldr, aqc, cdan, colide, comp_sum, cosmo, dann, ensloss, gmadl, ldr, legendretron, madl, mbls, meco, nce,
    neural_consolidation, neural_ndcg, oko, optimality_margin, rationale_contrastive, saddle, score]
  simplified:
    antidote: the loss is recalled; counterparts are rows of another group, and Antidote data below generates them
    cfg_diffusion: the formula is recalled
    comp_sum_adversarial: the formula is recalled
    correctness_aware: copies are shifted, blurred or noisy, not rotated or recoloured; from PyTorch you pass their logits
    ctr_welfare: the formula is recalled
    latency_nas: a job searches the width of one layer; Latency-aware DARTS below searches cells
    nash: the bandit search on this loss is missing
    road: the closed-form variant BROAD, and all networks move in each step; `road_features` learns its ratios from the features
    road_features: all networks move in each step, and with hidden layers the ratios read the last one, not the inputs
    sy_con: views are made by noise and masks, and the predictor is linear
    voice_grpo: only the loss; VoiceGRPO below has the model
  commands:
    madl: tributary rules --objective madl
    meco: go run ./examples/density
    nce: go run ./examples/density
    rationale_contrastive: python3 examples/papers/pytorch/claims.py rationales --seeds 1
  settings:
    antidote: --set data.name=applicants
    aqc: --set model.kind=softmax --set 'data.only=[5,6,7,8,9]' --set objective.past=FILE --set objective.hyper.lambda=10
    cdan: --set objective.hyper.reversal_steps=100
    cfg_diffusion: --set data.name=circle
    comp_sum: --set objective.hyper.tau=1.7
    correctness_aware: --set objective.hyper.copies=true --set model.init=FILE --set optimizer.hyper.weight_decay=0
    ctr_welfare: --set data.name=auctions
    ensloss: --set data.name=reviews
    gmadl: --set data.name=returns
    neural_consolidation: --set model.kind=softmax --set 'data.only=[5,6,7,8,9]' --set objective.past=FILE
    neural_ndcg: --set data.name=lists
    road: --set data.name=applicants
    road_features: --set data.name=applicants --set model.kind=softmax
    sy_con: --set objective.past=FILE
  files:
    - {rows: [correctness_aware], path: first/model.safetensors, commands: [tributary up --dir first]}
    - {rows: [aqc], path: aqc/model.safetensors, commands: ["tributary up --set objective=aqc --set model.kind=softmax --set 'data.only=[0,1,2,3,4]' --dir aqc"]}
    - {rows: [neural_consolidation], path: neural/model.safetensors,
       commands: ["tributary up --set objective=neural_consolidation --set model.kind=softmax --set 'data.only=[0,1,2,3,4]' --dir neural"]}
    - {rows: [sy_con], path: views/model.safetensors, commands: [tributary up --set objective=sy_con --dir views]}
  switches:
    aqc: --set objective.hyper.lambda=0
    ensloss: --set objective.hyper.period=1000000
  takes:
    antidote: PyTorch, data file
    cdan: PyTorch, data file
    dann: PyTorch, data file
    colide: PyTorch, data file
    cosmo: PyTorch, data file
    madl: PyTorch (as a measure; it has no gradient)
    voice_grpo: PyTorch, data file
  expects:
    antidote: flip_rate <= 0.05
    cdan: accuracy >= 0.5
    colide: test_loss <= 1.1
    cosmo: test_loss <= 1.1
    ctr_welfare: welfare >= 0.95
    dann: accuracy >= 0.4 # on shifted, noisy digits, as for cdan
    gmadl: mean_return >= 0.002
    madl: status 0, because this measure has no gradient, so the command only prints its formula
    meco: meco <= 300
    nash: exploitability <= 0.03
    nce: nce <= 300
    neural_consolidation: accuracy >= 0.45 # It learns the new half of the digits, and forgets the old one.
    neural_ndcg: ndcg >= 0.95
    optimality_margin: optimal >= 0.9
    rationale_contrastive: labels and rationales…plausibility >= 0.75
    road: group_gap <= 0.22
    road_features: group_gap <= 0.22
    saddle: residual <= 0.02
    VoiceGRPO: held out…accuracy >= 0.6
    In-context learning: status 0, because a model of this size stays at chance; see docs/research/claims.md
    Direct acquisition: by risk, clusters of the pool >= 78
    Antidote data: anti-dro…gap <= 0.1
    Latency-aware DARTS: small-lambda…accuracy >= 0.6
    Private experts: 10000 rounds…mean regret <= 300
    DP-FTRL: DP-FTRL, 2000 rounds <= 0.5
    User-level private optimisation: 64 examples…deletion sensitivity <= 0.02
  others:
    - {name: SDAT, source: "Rangwani et al., arXiv:2206.08213", takes: "PyTorch, data file",
       command: "tributary up --set objective=cdan --set objective.hyper.reversal_steps=100 --set 'model={kind: mlp, hidden: [32]}' --set ranks=1 --set steps=600
        --set 'optimizer={rule: sam, hyper: {only: [\"fc*\"], base_hyper: {lr: 0.3}}, schedule: {kind: constant, warmup: 0}}'"}
    - {name: SCORE with other distances, source: "Pang et al., ICML 2022, arXiv:2202.10103", takes: "PyTorch, built-in problem",
       command: tributary up --set objective=score --set objective.hyper.distance=l1}
    - {name: LegendreTron with two blocks, source: "Lam et al., ICML 2023", takes: "PyTorch, data file",
       command: tributary up --set objective=legendretron --set objective.hyper.blocks=2}
    - {name: VoiceGRPO, source: enkhtogtokh/voicegrpo, command: tributary run -n 1 examples/pytorch/voice_moe.py --data examples/data/digits.csv.gz,
       takes: your CSV file, simplified: "the examples of a batch do not attend to each other, as they do in the authors' code"}
    - {name: In-context learning, source: "Kirsch et al., arXiv:2212.04458", command: tributary run -n 1 examples/pytorch/in_context.py, takes: built-in problem,
       simplified: "built from the abstract and two replications; the variance of the projections is recalled"}
    - {name: Direct acquisition, source: "Zhao, Jiang and Chen, arXiv:2402.06045", command: go run ./examples/labels, takes: built-in problem,
       simplified: "the formula is recalled, and the surrogate is ours: clusters of the unlabelled pool"}
    - {name: Antidote data, source: "Li, Xia and Liu, ICML 2023, arXiv:2211.15897", command: tributary run -n 1 examples/pytorch/antidote.py, takes: built-in problem,
       simplified: "the generator and discriminator are recalled, and numbers are generated as shifts, without a mixture of modes"}
    - {name: Latency-aware DARTS, source: "Xu et al., arXiv:2001.06392", command: tributary run -n 1 examples/pytorch/cell_search.py, takes: built-in problem,
       simplified: "one cell that keeps all its edges; the sampling of cells for the predictor is recalled"}
    - {name: Private experts, source: "Asi et al., arXiv:2302.14154", command: go run ./examples/private, takes: built-in problem,
       simplified: "the constants, the doubling of an unknown best loss and the grid for convex losses are recalled, and the noise is seeded, so no privacy is promised"}
    - {name: DP-FTRL, source: "Kairouz et al., 2021", command: go run ./examples/private, takes: built-in problem,
       simplified: "there is no accountant and the noise is seeded, so no privacy is promised"}
    - {name: User-level private optimisation, source: "Ghazi et al., arXiv:2305.04912", command: go run ./examples/private, takes: built-in problem,
       simplified: "the mechanism for ridge regression, without the phases for other losses; the constants are recalled, and no privacy is promised"}

- kind: reinforcement learning
  command: tributary up --set world=WORLD --set objective=NAME
  expect: return >= 400
  full: [a2c, cloning, dae, dpo_drift, itakura_saito, mdpo, orchestrated_value, ppo, ppo_token, sample_dropout]
  simplified:
    ailboost: discriminator and policy move in every update, not in turns; the ensemble of policies is missing, so the result is the last policy
    aro_ddpg: critics, policy and target move in every update, and exploration noise is independent
    d_ppo: a namesake with a rule of our own; D-PPO below has the paper's
    dae_offpolicy: the conditional VAE is missing, so the model of transitions is a table, for one-hot states only
    ippo: the paper is recalled; the loss follows the MAPPO code
    lpo_drift: the learnt weights are not published, and without weights it is PPO; `go run ./examples/search discovery` runs its meta-learning, with other inputs, so those weights do not fit here
    mahalo: one update moves all networks, and their weights are not bounded
    mdpo_off: the old policy is a moving average, not a periodic copy
    meta_gradient: it differentiates an SGD step of a linear policy and does not sample again; Outer value function below does
    oppo: the encoder is a mean and the policy is linear in the context, not transformers
    rl4co: a small version of the benchmark, with one attention model, tours and routing with a capacity
    robust_bellman: the robust forms are derived, not checked against the paper; jobs do control, and off-policy prediction exists only as the loss, with one output and the column `importance`
    t_ppo: built from summaries; that the critic learns from all tokens of a finished answer is recalled
    ta_lpg: without the authors' weights; the example evolves its own on corridors, and also the recalled TA-LPO
    trpo: exact for one client; several take the mean of their steps
    vagram: one model of one step, not an ensemble inside MBPO
    vc_ppo: built from its description in VAPO
  commands:
    cloning: tributary up --set world=pendulum --set objective=cloning
    rl4co: tributary run -n 1 examples/pytorch/rl4co.py
    ta_lpg: go run ./examples/search discovery
  settings:
    ailboost: --set world.stored=FILE
    cloning: --set world.stored=FILE
    mahalo: --set world.stored=FILE
    oppo: --set world.stored=FILE
    t_ppo: --set objective.hyper.whole_answers=true
  files:
    - {rows: [ailboost, cloning, mahalo, oppo], path: rollouts.csv,
       commands: [tributary up --set world=pendulum --dir swing, tributary play swing --sample -n 100 -o rollouts.csv]}
  switches:
    vc_ppo: --set objective.hyper.pretrain=1000000
  sources:
    sample_dropout: Lin et al., arXiv:2302.02299
  takes: {cloning: "PyTorch, data file (a log of moves)", mahalo: data file (a log of moves), oppo: data file (a log of moves)}
  expects:
    ailboost: return >= -400
    aro_ddpg: return >= -400
    cloning: return >= -400
    d_ppo: return >= 200
    dae_offpolicy: return >= 4.5
    itakura_saito: return >= 2.8
    mahalo: return >= -700
    mdpo_off: return >= -400
    meta_gradient: status 0, because with learned critics the policy does not find the best chain; Outer value function does
    oppo: return >= -400
    orchestrated_value: return >= 2.8
    ppo_token: return >= 0.95
    rl4co: trained…cost <= 2.9
    robust_bellman: return >= 2.8
    t_ppo: return >= 0.95
    ta_lpg: evolved >= 45
    vagram: return >= -400
    vc_ppo: return >= 0.95
    D-PPO: return of the trained policy >= 100
    CAMRL: episode 30…mean regret <= 0.08
    Outer value function: outer-value…return >= 1.04
    EPIC: EPIC distance of a shaped reward <= 0.001
    STARC: STARC distance of a shaped reward <= 0.001
    SharpeRatio@k: SharpeRatio@3 of exact estimates >= 5
    Pareto regret: of UCB <= 0.2
    Actor-critic with rare switches: status 0, because TestRegretFallsWithFewSwitches bounds the regrets that it prints
    Log-barrier FTRL for adversarial MDPs: log barrier…in the last <= 0.15
    Equilibria of Markov games: Markov game…in the last <= 0.01
    Low-switching policy gradient: Low switching, bonus 1…in the last >= 0.99
    OMG-CMDP!: Changing contexts…in the last <= 0.06
  others:
    - {name: A3C, source: "Mnih et al., arXiv:1602.01783", command: tributary up --set world=cartpole --set objective=a2c --set staleness=-1,
       takes: "PyTorch, built-in problem"}
    - {name: D-PPO, source: "Xie et al., arXiv:2310.20380", command: tributary run -n 1 examples/pytorch/ppo.py --env CartPole-v1 --drop 0.2,
       takes: your Gymnasium environment, simplified: the rule for dropping samples is recalled}
    - {name: CAMRL, source: huanghanchi/CAMRL, command: go run ./examples/curriculum,
       simplified: "the tasks are small tables with exact policy gradients, not soft actor-critic; the optional ranking term from given priors is missing; the published code does not run"}
    - {name: Outer value function, source: "Bonnet, Midgley and Laterre, arXiv:2211.10550", command: tributary run -n 1 examples/pytorch/meta_discount.py,
       simplified: "the toy experiment with exact values, in which only the first move is sampled; no bootstrapped meta-gradients"}
    - {name: EPIC, source: "Gleave et al., ICLR 2021", command: go run ./examples/rewards}
    - {name: STARC, source: "arXiv:2309.15257", command: go run ./examples/rewards, simplified: the formula is recalled}
    - {name: SharpeRatio@k, source: hakuhodo-technologies/scope-rl, command: go run ./examples/rewards}
    - {name: Pareto regret, source: "Xu and Klabjan, ICML 2023", command: go run ./examples/rewards,
       simplified: "both algorithms are recalled: UCB or EXP3.P on one objective if the setting is known, and EXP3++ if it is not"}
    - {name: Actor-critic with rare switches, source: "Tan, Fan and Wei, arXiv:2505.03710", command: go run ./examples/rewards,
       simplified: "for tables, not for general function classes; the size of the bonus, and switching by counts beside it, are our choices"}
    - {name: APG, source: "Hao et al., arXiv:2305.15193", absent: "its formulas could not be read; `model.init` continues a trained policy with PPO"}
    - {name: Log-barrier FTRL for adversarial MDPs, source: "Dai, Luo, Wei and Zimmert, ICML 2023, arXiv:2301.12942", command: go run ./examples/rewards,
       simplified: "algorithms 1 and 2, from the authors' talks; the one without a simulator is missing. Exact expectations in place of simulated episodes, and γ = 1/K,
         are our reading. The plain estimate, its negative part, and the bonus's second term and factor 1 + 1/H are recalled"}
    - {name: Equilibria of Markov games, source: "Xiong, Liu, Wang and Yang, ICLR 2024", command: go run ./examples/rewards,
       simplified: "our own reading of the abstract, which claims none of the paper's bounds. The regulariser is recalled. The finite class of models,
         the linear program for a coarse correlated equilibrium, and η are ours. The version without a model, and Nash and correlated equilibria, are missing"}
    - {name: Low-switching policy gradient, source: "Li, Wang, Cheng and Yang, ICML 2023, arXiv:2306.09554", command: go run ./examples/rewards,
       simplified: "our own reading of the abstract, which claims none of the paper's bounds. The rule for keeping a sample is recalled. The constants,
         the critic and the restriction to tables are ours, so the paper's non-linear functions are missing; `lpo_drift` is a namesake from another paper"}
    - {name: OMG-CMDP!, source: "Levy, Cohen, Cassel and Mansour, ICML 2023", command: go run ./examples/rewards,
       simplified: "our own reading of the abstract, which claims none of the paper's bounds. The convex program, which is the main formula, is recalled.
         Its solver, the oracles for tables and γ are ours"}
    - {name: Adversarial linear MDPs, source: "Liu, Wei and Zimmert, ICLR 2024, arXiv:2310.11550", absent: its formulas could not be read}

- kind: preferences
  command: tributary up --set world=WORLD --set objective=NAME
  expect: reward >= 3
  full: [a_star_po, asft, bradley_terry, disco, dmpo, dpo, dr_grpo, f_dpo, grpo, inpo, irpo, modpo, online_nash, orpo, pqm, ra_dpo,
    remax, rpg, rpo, sft, simpo, smpo_diffusion, spo_segment, sppo, step_spo, trpa, wpo]
  simplified:
    apa: the command renews the reference, which the small world needs; without `optimizer.shadow` it stays frozen, as in the paper
    cgpo: the three optimizers, for one task; CGPO with several tasks is below
    degree: built from the abstract and a summary; the number of degrees, the head and its weight are ours, and only DPO can be the base loss
    difficulty_prior: built from the abstract; the weighting, the thresholds and the hint are ours, and prompts have no images
    discopop: only the loss that was found; DiscoPOP's search is below
    dno: the default of eta is recalled
    full_step_dpo: the reward model's labels and the choice of pairs are recalled
    gamma_po: a large batch replaces the queue
    gcpo: the sizes of the rewards are recalled; it trains on the two contrasted groups, and the paper, as recalled, on a third
    ipl: one Q network, and no unlabelled replay data
    mpo: the absolute value is recalled
    p3o: the forms of the clip are recalled
    seppo: the formula is from reviews, and the uniform draw of a reference in each iteration is recalled
    shiq: derived from summaries
    srpo: the formula is derived, and the prompt for revisions is ours
    vas: one reward; the row for several rewards is below
    vpo: the default of alpha is recalled
  commands:
    degree: python3 examples/papers/pytorch/claims.py degree --seeds 1
    difficulty_prior: python3 examples/papers/pytorch/claims.py difficulty_prior --seeds 1
    full_step_dpo: python3 examples/papers/pytorch/claims.py full_step_dpo --seeds 1
    seppo: python3 examples/papers/pytorch/claims.py seppo --seeds 1
    srpo: python3 examples/papers/pytorch/claims.py srpo --seeds 1
    step_spo: python3 examples/papers/pytorch/claims.py step_spo --seeds 1
  settings:
    apa: --set objective.hyper.anchor=ref --set objective.hyper.whiten=true --set optimizer.shadow.rate=1 --set optimizer.shadow.every=50
    gamma_po: --set world.games=256 --set batch=256
    smpo_diffusion: --set world.hyper.inversion=true --set optimizer.hyper.lr=0.0001
  sources:
    degree: Li et al., Findings of EMNLP 2024, arXiv:2409.17791
    dmpo: Shi et al., EMNLP 2024, arXiv:2406.14868
    full_step_dpo: Xu et al., arXiv:2502.14356
    inpo: Zhang et al., ICLR 2025, arXiv:2407.00617
    seppo: Zhang et al., arXiv:2410.05255
    srpo: Choi et al., ICLR 2025, arXiv:2406.01660
    vpo: Cen et al., ICLR 2025, arXiv:2405.19320
  expects:
    asft: reward >= 2.5
    bradley_terry: ranking >= 0.8
    cgpo: correct >= 0.6
    degree: DPO with degrees…words on topic >= 1.5
    difficulty_prior: second stage…accuracy >= 0.65
    disco: correct >= 0.7
    dno: gap <= 0.007
    dr_grpo: correct >= 0.7
    full_step_dpo: Full-Step-DPO, at…accuracy >= 0.65
    gcpo: correct >= 0.7
    grpo: correct >= 0.7
    inpo: gap <= 0.007
    irpo: correct >= 0.7
    modpo: reward >= 2.5
    online_nash: gap <= 0.007
    remax: correct >= 0.7
    rpg: correct >= 0.7
    seppo: any checkpoint…reward >= -0.344
    sft: reward >= -1.1 # It only imitates answers of the first policy, whose reward is -1.4.
    shiq: reward >= 1.5
    smpo_diffusion: preferred >= 0.6
    spo_segment: correct >= 0.7
    sppo: gap <= 0.007
    srpo: SRPO, at…first answer >= 2.3
    step_spo: step-aware preference model…reward >= -0.343
    trpa: correct >= 0.7
    vas: reward >= 2.5
    vpo: reward >= 1.2
    CHARM: reward >= 0.2
    Rewards-in-Context: cycle_reward >= 0.5
    IPO-MD: gap <= 0.007
    EGPO: gap <= 0.007
    CGPO with several tasks: CGPO, at…passing >= 0.85
    DiscoPOP's search: status 0, because its proposals are scripted
    Value augmented sampling with several rewards: marked at 0 3 >= 1.5
    Reward-model ensembles: reward >= 0.5
    AceCoder: AceCoder, at…best of 8 >= 0.4 # The mean of three seeds, because single ones range from 0.38 to 0.81.
    AceCoder's reinforcement learning: GRPO on all_pass…correct programs >= 0.7
  others:
    - {name: CGPO with several tasks, source: "Xu et al., 2024", command: python3 examples/papers/pytorch/claims.py cgpo --seeds 1, takes: your language model,
       simplified: "the weighted sum of the tasks' losses is recalled"}
    - {name: DiscoPOP's search, source: "Lu et al., 2024", command: python3 examples/papers/pytorch/claims.py discopop --seeds 1, takes: your language model,
       simplified: "proposals are arithmetic formulas, not Python; you supply the model that proposes them, and the command has scripted ones"}
    - {name: Value augmented sampling with several rewards, source: "Han et al., 2024", command: python3 examples/papers/pytorch/claims.py vas --seeds 1,
       takes: your language model}
    - {name: Ra-DPO with the entropic risk, source: "Zhang et al., 2025", takes: "PyTorch, built-in problem", simplified: the risk measure is recalled,
       command: tributary up --set world=letters --set objective=ra_dpo --set objective.hyper.risk=erm}
    - {name: Online VPO, source: "Cen et al., ICLR 2025, arXiv:2405.19320", simplified: "the default of alpha is recalled, and the reference is renewed, which the small world needs",
       command: tributary up --set world=letters --set objective=vpo --set objective.hyper.sign=1 --set world.hyper.from=policy --set objective.hyper.beta=4
        --set optimizer.shadow.rate=1 --set optimizer.shadow.every=50}
    - {name: IPO, source: "Azar et al., AISTATS 2024",
       command: tributary up --set world=letters --set objective=dpo --set objective.hyper.link=ipo --set objective.hyper.beta=0.005, takes: "PyTorch, built-in problem"}
    - {name: Ranking accuracy, source: "Chen et al., NeurIPS 2024", takes: "PyTorch, built-in problem",
       simplified: "a pair's difficulty follows the authors' draft; that `tributary play` prints its median is our choice",
       command: tributary up --set world=letters --set objective=dpo --set objective.hyper.reference_weight=1.25}
    - {name: RSO, source: "Liu et al., ICLR 2024", command: tributary up --set world=letters --set objective=dpo --set world.hyper.candidates=64
        --set world.hyper.pairing=tournament --set world.games=16 --set batch=16}
    - {name: IPO-MD, source: "Calandriello et al., 2024", command: tributary up --set world=letters --set objective=dpo --set objective.hyper.link=ipo
        --set objective.hyper.beta=0.025 --set world.hyper.oracle=cycle --set world.hyper.from=mixture --set optimizer.hyper.lr=0.002}
    - {name: EGPO, source: "Zhou et al., COLM 2025", simplified: "plain gradient steps, not an adaptive rule", command: tributary up --set world=letters
        --set objective=online_nash --set objective.hyper.algorithm=egpo --set optimizer.rule=extragradient --set optimizer.hyper.lr=0.01}
    - {name: APO, source: "He, Yuan and Gu, arXiv:2410.06293", simplified: that the weights are extrapolated is recalled, takes: "PyTorch, built-in problem",
       command: tributary up --set world=letters --set objective=dpo --set objective.hyper.beta=1 --set optimizer.shadow.rate=1
        --set optimizer.shadow.every=100 --set optimizer.shadow.extrapolate=0.3}
    - {name: Reward-model ensembles, source: "Coste et al., ICLR 2024", simplified: "the members are linear, and the command has GRPO where the paper has PPO",
       command: tributary up --set world=letters --set objective=grpo --set world.hyper.oracle=pairs --set world.hyper.reward_model=wco
        --set objective.hyper.kl=0.03 --set optimizer.hyper.lr=0.002}
    - {name: CHARM, source: "Zhu et al., 2025", simplified: two rated writers; no command prints the Mismatch Degree,
       command: tributary up --set world=letters --set objective=dpo --set world.hyper.reward_model=charm --set world.hyper.length_bias=0.6}
    - {name: AceCoder, source: "Zeng et al., 2025", simplified: "the requests to the models are ours, and it is measured only on a toy language",
       command: python3 examples/papers/pytorch/claims.py acecoder, takes: "PyTorch, built-in problem"}
    - {name: AceCoder's reinforcement learning, source: "Zeng et al., 2025", command: python3 examples/papers/pytorch/claims.py acecoder_grpo --seeds 1,
       takes: your language model, simplified: "it uses GRPO, where the authors use REINFORCE++"}
    - {name: Rewards-in-Context, source: "Yang et al., ICML 2024", simplified: three grades for each of two rewards,
       command: tributary up --set world=letters --set objective=sft --set world.hyper.oracle=contexts}

- kind: zeroth order
  command: tributary up --set estimate=NAME
  expect: accuracy >= 0.6
  input: PyTorch, data file
  settings:
    coordinates: --set model.kind=softmax --set steps=150 --set optimizer.hyper.lr=0.03 --set estimate.hyper.sparsity=0.8 --set estimate.hyper.interval=1
  switches:
    coordinates: --set estimate.hyper.interval=1000000
  takes: {coordinates: data file}
  full: [consensus, directions, ranking]
  simplified:
    coordinates: the reuse of features, which only saves time, is missing

- kind: search
  command: tributary tune --over optimizer.hyper.lr=1e-4..1 --by NAME --set steps=100
  expect: test_loss <= 0.3
  input: PyTorch, data file
  full: [config, consensus, grid, improvement, race, random, swarm]
  sources: {race: DOTBielefeld/ACBand}
  files:
    - {rows: [Loss landscapes, Curvature and warm-up], path: first/model.safetensors, commands: [tributary up --dir first]}
  expects:
    Loss landscapes: status 0, because it measures a model and trains none
    Curvature and warm-up: status 0, because it measures a model and trains none
    Perceptron of optimality margins: in the next <= 50
    TOPO: loss 3.9…, <= 0 # the wrong edges at the least loss
    A swarm per neuron: guard true…accuracy >= 90
    CBO-MW: mean reward of…rounds >= 0.6
    SurCo: SurCo-hybrid >= 0.5
    Neur2RO: Neur2RO >= 75
    Dynamic algorithm configuration: scales within a factor of 4, policy <= 0.55
    B2Opt: b2opt…trained <= 2
    Symbol: Symbol-E <= 3.5
    NAP: nap…trained <= 0.1
    Time-fair knapsack: LA-ECT, trust 1 >= 0.7
  others:
    - {name: Loss landscapes, source: "arXiv:1712.09913", command: tributary landscape FILE, takes: data file}
    - {name: Curvature and warm-up, source: "arXiv:2110.04369", command: tributary curvature FILE, takes: data file}
    - {name: Perceptron of optimality margins, source: "Sun et al., arXiv:2301.11260", command: go run ./examples/search margins, takes: built-in problem}
    - {name: TOPO, source: "Deng et al., ICML 2023, arXiv:2305.17277", command: go run ./examples/search orders, takes: built-in problem}
    - {name: A swarm per neuron, source: "arXiv:2412.05667", command: go run ./examples/search neurons, takes: built-in problem, simplified: the method is reconstructed}
    - {name: CBO-MW, source: "arXiv:2307.16625", command: go run ./examples/search causal, takes: built-in problem,
       simplified: a grid replaces the inner search; the variant for combinatorial actions is missing}
    - {name: SurCo, source: "Ferber et al., ICML 2023, arXiv:2210.12547", command: go run ./examples/search routes, takes: built-in problem}
    - {name: Neur2RO, source: "Dumouchelle et al., arXiv:2310.04345",
       command: go run ./examples/search robust, takes: built-in problem, simplified: projected ascent over four items replaces the adversary's integer program}
    - {name: Dynamic algorithm configuration, source: "Adriaensen et al., JAIR 2022, arXiv:2205.13881", command: tributary run -n 1 examples/pytorch/rate_control.py,
       takes: built-in problem, simplified: "only the learning rate; the state and the instances are ours"}
    - {name: B2Opt, source: "Li et al., arXiv:2304.11787", command: go run ./examples/search proposers, takes: built-in problem}
    - {name: Symbol, source: "Chen et al., ICLR 2024, arXiv:2402.02355", command: go run ./examples/search symbol, takes: built-in problem,
       simplified: "all three strategies, with a smaller generator, 4 stages in a run, and one update for each rollout"}
    - {name: NAP, source: "Maraval et al., NeurIPS 2023, arXiv:2305.15930", command: go run ./examples/search proposers, takes: built-in problem}
    - {name: Time-fair knapsack, source: adamlechowicz/fair-knapsack, command: go run ./examples/search knapsack, takes: built-in problem}
