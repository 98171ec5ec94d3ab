"""A worker without torch: softmax regression on handwritten digits, in numpy.

    tributary broker & tributary serve &
    python3 examples/numpy/digits.py & python3 examples/numpy/digits.py

However many of these run, the job has four ranks, and its result has the same bits.
"""

import pathlib

import numpy as np

import tributary

table = np.loadtxt(pathlib.Path(__file__).parents[1] / "data/digits.csv.gz", np.float32, delimiter=",")
x, y = table[:, :-1] / 16, table[:, -1].astype(int)
train, test, batch = slice(0, 1437), slice(1437, None), 64


def scores(params, x):
    return x @ params["weight"] + params["bias"]


def gradient(params, x, y):
    """Mean cross-entropy of some examples, and its gradient."""
    z = scores(params, x)
    p = np.exp(z - z.max(1, keepdims=True))
    p /= p.sum(1, keepdims=True)
    at = np.arange(len(y)), y
    loss = -np.log(p[at]).mean()
    p[at] -= 1
    return loss, {"weight": x.T @ p / len(y), "bias": p.mean(0)}


first = {"weight": np.zeros((64, 10)), "bias": np.zeros(10)}
with tributary.join("numpy-digits", first, rule="adam", lr=0.01, steps=150, ranks=4) as session:
    try:
        while True:
            work = session.pull()
            for rank in work.ranks:  # what a rank sees follows from its number and the step alone
                i = np.random.default_rng((rank, work.step)).integers(0, 1437, batch)
                loss, grads = gradient(work.params, x[train][i], y[train][i])
                session.push(rank, grads, loss=loss, examples=batch)
    except tributary.Done:
        right = scores(session.final(), x[test]).argmax(1) == y[test]
        print(f"accuracy {right.mean():.3f}")
