# Twelve DiLoCo learners that are up for nine tenths of the time. Run: tributary simulate examples/diloco/learners.yaml
name: learners
model: {kind: mlp, hidden: [32]}
batch: 4
steps: 1000
eval: {every: 20}
diloco: {every: 20, fragments: 4}
encoding: {push: int4, pull: int4}
learners: {count: 12, speed: 0.5, uplink: 1, mtbf: 27m, repair: 3m, lr: 0.0003}
