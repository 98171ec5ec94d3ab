# The comparisons of reinforcement learning in docs/research/claims.md, on built-in jobs.
- name: clip
  title: 20 epochs on each rollout of CartPole (25,600 moves)
  set: [world=cartpole, ranks=1, eval.every=160]
  seeds: [1, 2, 3, 4, 5]
  variants:
    - {name: PPO}
    - {name: without the clip, set: [objective.hyper.surrogate=plain]}
- name: corridor
  title: Answers of 256 tokens, with a critic that starts biased
  set: [world=corridor, ranks=1, steps=700, eval.every=50]
  seeds: [1, 2, 3, 4, 5]
  variants:
    - name: PPO
      set: [objective=ppo_token, &biased "objective.hyper={prior: [1, 0, -1], clip_vf: 0}", &fast "optimizer.groups=[{match: [objective.*], hyper: {lr: 0.2}}]"]
    - {name: "PPO, λ = 1", set: [objective=ppo_token, *biased, *fast, "objective.hyper={lambda: 1, lambda_critic: 1}"]}
    - {name: VC-PPO, set: [objective=vc_ppo, *biased, *fast, objective.hyper.pretrain=100]}
- name: dropped-samples
  title: Dropping samples on CartPole (8,192 moves)
  set: [world=cartpole, ranks=1, steps=1280, eval.every=160]
  tune: 100
  seeds: [1, 2, 3, 4, 5]
  variants:
    - {name: PPO, grid: &rates {optimizer.hyper.lr: [0.0003, 0.001, 0.003, 0.01]}}
    - {name: D-PPO, set: [objective=d_ppo], grid: *rates}
